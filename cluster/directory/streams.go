package directory

import (
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// streams owns the streams of route changes, and knows which processes are fenced. The last
// RouteChange that was accepted from a source decides its route. A fence ends the stream of a process
// and its routes together. So nothing from a fenced process is accepted or matched again.
type streams struct {
	in     *stream.In
	routes *routes
}

// FenceNumber returns how many NodeUps and NodeDowns have changed something.
func (s *streams) FenceNumber() uint64 { return s.in.FenceNumber() }

// MinBoot returns the lowest boot of node that is not fenced. A process that announces
// itself needs at least this boot.
func (s *streams) MinBoot(node string) uint64 { return s.in.MinBoot(node) }

// RouteIndex returns the highest consumed number of a source's route changes. The source is
// the process (node, boot), or shard group if node is empty. Match uses all of these
// changes.
func (s *streams) RouteIndex(node string, boot uint64, group uint32) (lastK uint64) {
	return s.in.Last(node, boot, group)
}

func (s *streams) applyBatch(b *shoalpb.Batch, eff *Effects) Result {
	source := Source{Group: b.Group, Node: b.Node, Boot: b.Boot}
	if b.Node == "" {
		source.Boot = 0
	}
	before := s.in.Last(b.Node, b.Boot, b.Group)
	answer := s.in.Apply(b, func(_ uint64, c *shoalpb.Command) *shoalpb.Answer {
		return commandKinds.Apply(c)(s.routes, source, c)
	})
	if answer.Refusal == shoalpb.Refusal_REFUSAL_NONE && answer.Last != before {
		eff.Routed = append(eff.Routed, source)
	}
	return Result{Batch: answer}
}

// fence fences all boots of node below boot and returns the new fence number.
func (s *streams) fence(node string, boot uint64, eff *Effects) uint64 {
	number := s.in.FenceNumber() + 1
	s.in.Fence(number, []*shoalpb.NodeBoot{{Node: node, Boot: boot}})
	s.routes.fence(node, boot)
	eff.Fences, eff.Nodes = true, true
	return number
}

// raiseFenceNumber raises the fence number although no process is fenced.
func (s *streams) raiseFenceNumber(eff *Effects) {
	s.in.Fence(s.in.FenceNumber()+1, nil)
	eff.Fences, eff.Nodes = true, true
}

// isFenced reports whether a source is a fenced process.
func (s *streams) isFenced(source Source) bool {
	return source.Node != "" && source.Boot < s.in.MinBoot(source.Node)
}
