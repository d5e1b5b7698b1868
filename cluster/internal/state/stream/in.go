package stream

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/lineage"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// In is what a group knows of all streams that it consumes. The package comment has the
// rules. In is not safe for concurrent use.
type In struct {
	group uint32
	life  uint32
	fence uint64
	nodes map[string]*inNode
	// shards are the streams of other groups' outboxes. They never end.
	shards map[uint32]*inStream
}

// inNode is one node: its lowest boot that is not fenced, and the streams of the boots from
// there on.
type inNode struct {
	minBoot uint64
	// origin, if not 0, is a lower boot whose stream has not ended. If kept is set, its process may come back.
	// Otherwise it has come back as minBoot, and continues that stream.
	origin  uint64
	kept    bool
	streams []*inStream // ascending by boot
}

// inStream is one stream. Its source is a process (boot), or another group's outbox in one
// life of that group.
type inStream struct {
	boot    uint64
	life    uint32
	last    uint64
	answers []*shoalpb.Answer // ascending by N, without those that are "done"
	adopt   bool              // see Adopt
	source  lineage.Lineage   // of a group: what its batches have told
}

// NewIn returns the state of a group that has consumed nothing yet. life is the group's
// life.
func NewIn(group uint32, life uint32) *In {
	return &In{group: group, life: life, nodes: map[string]*inNode{}, shards: map[uint32]*inStream{}}
}

// Apply accepts b or refuses it. If it accepts b, it calls f in order for each command that
// was not consumed before. f returns nil for "done", else the answer; Apply fills in its N.
// The answer must not change afterwards: it is kept for repeats until b.Answered passes it.
//
// The checks are made in this order: target and lives, fenced boot, fence number, history, gap. The
// result is never nil; its Answers are shared and read-only.
func (in *In) Apply(b *shoalpb.Batch, f func(n uint64, c *shoalpb.Command) *shoalpb.Answer) *shoalpb.BatchAnswer {
	s, refusal := in.check(b)
	reply := &shoalpb.BatchAnswer{Refusal: refusal, Fence: in.fence}
	isNew := s == nil
	if isNew {
		s = &inStream{} // nothing consumed yet; stored only when something is
	}
	if refusal == shoalpb.Refusal_REFUSAL_NONE {
		switch tells := len(b.Commands) > 0 || len(b.Lineage) > 0; {
		case s.adopt && tells, b.Resumes && s.hasDiverged(b):
			s = in.open(b)
			s.last = b.First - 1
		case isNew && tells:
			s = in.open(b)
		}
		s.noteSource(b)
		s.dropAnswers(b.Answered)
		reply.Answers = s.storedAnswers(b)
		for i := s.last + 1 - b.First; i < uint64(len(b.Commands)); i++ {
			n := s.last + 1
			if a := f(n, b.Commands[i]); a != nil {
				a.N = n
				s.answers = append(s.answers, a)
				reply.Answers = append(reply.Answers, a)
			}
			s.last = n
		}
	}
	reply.Last = s.last
	return reply
}

// check returns the stream of b, nil if nothing of it was consumed, and why b must be
// refused, if so.
func (in *In) check(b *shoalpb.Batch) (*inStream, shoalpb.Refusal) {
	if b.Target != in.group || b.TargetLife != in.life || (b.Node == "") == (b.Group == 0) {
		return nil, shoalpb.Refusal_REFUSAL_LIFE
	}
	var s *inStream
	if b.Node == "" {
		s = in.shards[b.Group]
		switch {
		case b.SourceLife == 0, s != nil && b.SourceLife < s.life:
			return nil, shoalpb.Refusal_REFUSAL_LIFE
		case s != nil && b.SourceLife > s.life:
			s = nil // the source was recovered: its outbox counts from 1 again
		}
	} else {
		if b.SourceLife != 0 {
			return nil, shoalpb.Refusal_REFUSAL_LIFE
		}
		if b.Boot < in.MinBoot(b.Node) {
			return nil, shoalpb.Refusal_REFUSAL_FENCED
		}
		s = in.nodes[b.Node].stream(in.OriginOf(b.Node, b.Boot))
	}
	if b.Fence > in.fence {
		return s, shoalpb.Refusal_REFUSAL_FENCE_AHEAD
	}
	if s.hasDiverged(b) {
		if b.Resumes {
			return s, shoalpb.Refusal_REFUSAL_NONE
		}
		return s, shoalpb.Refusal_REFUSAL_DIVERGED
	}
	var last uint64
	if s != nil {
		last = s.last
	}
	if b.First == 0 || b.First > last+1 && !(s != nil && s.adopt) {
		return s, shoalpb.Refusal_REFUSAL_GAP
	}
	return s, shoalpb.Refusal_REFUSAL_NONE
}

// open returns a new stream for the source of b.
func (in *In) open(b *shoalpb.Batch) *inStream {
	s := &inStream{boot: in.OriginOf(b.Node, b.Boot), life: b.SourceLife}
	if b.Node == "" {
		s.boot = 0
		in.shards[b.Group] = s
		return s
	}
	n := in.node(b.Node)
	i, _ := slices.BinarySearchFunc(n.streams, s.boot, byBoot)
	n.streams = slices.Insert(n.streams, i, s)
	return s
}

// node returns the record of a node, a new one if it is unknown. The name is
// copied, as it may alias a decoded log entry.
func (in *In) node(name string) *inNode {
	n := in.nodes[name]
	if n == nil {
		n = &inNode{}
		in.nodes[strings.Clone(name)] = n
	}
	return n
}

func byBoot(s *inStream, boot uint64) int {
	switch {
	case s.boot < boot:
		return -1
	case s.boot > boot:
		return 1
	}
	return 0
}

// stream returns the stream of boot, nil if there is none.
func (n *inNode) stream(boot uint64) *inStream {
	if n == nil {
		return nil
	}
	i, found := slices.BinarySearchFunc(n.streams, boot, byBoot)
	if !found {
		return nil
	}
	return n.streams[i]
}

// dropAnswers drops the answers that the source has confirmed.
func (s *inStream) dropAnswers(answered uint64) {
	i := 0
	for i < len(s.answers) && s.answers[i].N <= answered {
		i++
	}
	s.answers = slices.Delete(s.answers, 0, i)
}

// storedAnswers returns the kept answers to commands of b that were consumed before.
func (s *inStream) storedAnswers(b *shoalpb.Batch) []*shoalpb.Answer {
	var known []*shoalpb.Answer
	for _, a := range s.answers {
		if a.N >= b.First && a.N-b.First < uint64(len(b.Commands)) {
			known = append(known, a)
		}
	}
	return known
}

// Last returns the highest consumed number of the stream of (node, boot), or of group's
// outbox if node is empty. It is 0 if the stream is to be adopted, because its old numbers
// say nothing about the new ones.
func (in *In) Last(node string, boot uint64, group uint32) uint64 {
	s := in.shards[group]
	if node != "" {
		s = in.nodes[node].stream(in.OriginOf(node, boot))
	}
	if s == nil || s.adopt {
		return 0
	}
	return s.last
}
