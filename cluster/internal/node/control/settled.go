package control

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
)

// Settled tracks which nodes its owner has seen up for settleTime. It is owned by one goroutine. The
// zero value is ready for use.
type Settled struct {
	seen  map[string]seenUp
	names []string  // the last answer of Among
	since time.Time // when names changed last
}

// seenUp says which process of a node is up, and since when.
type seenUp struct {
	boot  uint64
	since time.Time
}

// Among returns the names of the nodes that fits accepts and whose processes have been up for
// settleTime.
func (s *Settled) Among(nodes []directory.Node, fits func(directory.Node) bool) (names []string) {
	if s.seen == nil {
		s.seen = make(map[string]seenUp)
	}
	for _, n := range nodes {
		name := n.Info.Node
		switch was := s.seen[name]; {
		case !n.Up || !fits(n):
			delete(s.seen, name)
		case was.boot != n.Info.Boot:
			s.seen[name] = seenUp{n.Info.Boot, time.Now()}
		case time.Since(was.since) > settleTime:
			names = append(names, name)
		}
	}
	if !slices.Equal(names, s.names) {
		s.names, s.since = names, time.Now()
	}
	return names
}

// AreSame reports whether Among has returned the same nodes for settleTime.
func (s *Settled) AreSame() bool { return time.Since(s.since) > settleTime }

// Again restarts the wait for a node.
func (s *Settled) Again(node string) { delete(s.seen, node) }
