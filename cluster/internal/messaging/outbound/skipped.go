package outbound

import (
	"maps"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cluster/internal/messaging/drops"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/missed"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// skips remembers which routes have matched the messages that this process has not delivered to processes in their grace.
// Safe for concurrent use.
type skips struct {
	// Immutable.
	view *routing.View
	born uint64 // the fence number when this process began

	mu     sync.Mutex // may be taken while the directory is read
	byNode map[string]*absence
}

// absence is what was skipped for a process in one grace.
type absence struct {
	fence   uint64 // at which the grace began
	filters missed.Set
	// isAnswered: the process is back, and has asked.
	isAnswered bool
}

// of returns the record of a grace. Called with mu held.
func (s *skips) of(node string, fence uint64) *absence {
	if a := s.byNode[node]; a == nil || a.fence != fence {
		s.byNode[node] = &absence{fence: fence}
	}
	return s.byNode[node]
}

// note records that a fenced process has not got m. isKept says that the process may come back, or has. If it has asked
// already, note returns its present boot instead.
func (s *skips) note(to routing.Process, m *shoalpb.Message) (isKept bool, present uint64) {
	s.view.Read(func(d *routing.Machine) {
		fence, lowest := d.KeptRoutes(to.Node), d.MinBoot(to.Node)
		if origin, _ := d.Origin(to.Node); fence == 0 || to.Boot < origin || to.Boot >= lowest {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if a := s.of(to.Node, fence); a.isAnswered {
			present = lowest
		} else {
			isKept = true
			d.EachRoute(to.Node, m.Topic, func(filter string) { a.filters.Add(filter, m.Retain) })
		}
	})
	return isKept, present
}

// Skipped answers a process that has come back from a fence.
func (p *Streams) Skipped(r *shoalpb.AbsenceRequest) *shoalpb.AbsenceReply {
	s, reply := &p.skips, &shoalpb.AbsenceReply{Pending: true}
	p.mu.Lock()
	targets := slices.Collect(maps.Keys(p.forwarders))
	p.mu.Unlock()
	if r.Node != p.N.Peers.Node() && slices.ContainsFunc(targets, func(to routing.Process) bool { return to.Node == r.Node && to.Boot < r.Boot }) {
		return reply // its messages are not noted yet
	}
	s.view.Read(func(d *routing.Machine) {
		if reply.Pending = d.FenceNumber() < r.Until; reply.Pending || s.born >= r.Since || d.KeptRoutes(r.Node) != r.Since {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		a := s.of(r.Node, r.Since)
		a.isAnswered, reply.Skipped = true, a.filters.Names()
	})
	return reply
}

// loseSkipped counts a message of any QoS that a process in its grace does not get.
func (n *Node) loseSkipped(m *shoalpb.Message) {
	drops.Count(n.Dropped, loss.ForwardLost, 1)
	n.Events.Note(drops.WithMessage(event.Event{Kind: event.Drop, Reason: "the node of a clean session was out of contact"}, m))
}
