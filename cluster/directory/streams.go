package directory

import shoalpb "github.com/shoalmq/shoal/proto"

// This file handles the streams of route changes. The last RouteChange that was accepted from a source
// decides its route. A fence ends the stream of a process and its routes together, unless the process may
// come back (routes_kept.go).

// FenceNumber returns how many NodeUps and NodeDowns have changed something.
func (m *machine) FenceNumber() uint64 { return m.streams.FenceNumber() }

// MinBoot returns the lowest boot of node that is not fenced. A process that announces
// itself needs at least this boot.
func (m *machine) MinBoot(node string) uint64 { return m.streams.MinBoot(node) }

// RouteIndex returns the highest consumed number of a source's route changes. The source is
// the process (node, boot), or shard group if node is empty. Match uses all of these
// changes.
func (m *machine) RouteIndex(node string, boot uint64, group uint32) (lastK uint64) {
	return m.streams.Last(node, boot, group)
}

func (m *machine) applyBatch(b *shoalpb.Batch, eff *Effects) Result {
	source := Source{Group: b.Group, Node: b.Node, Boot: b.Boot}
	if b.Node == "" {
		source.Boot = 0
	}
	stored, before := m.routes.storedSource(source), m.streams.Last(b.Node, b.Boot, b.Group)
	answer := m.streams.Apply(b, func(_ uint64, c *shoalpb.Command) *shoalpb.Answer {
		return commandKinds.Apply(c)(m.routes, stored, c)
	})
	if answer.Refusal == shoalpb.Refusal_REFUSAL_NONE && answer.Last != before {
		eff.Routed = append(eff.Routed, source)
	}
	return Result{Batch: answer}
}

// fenceBelow fences all boots of node below boot for good, and returns the new fence number.
func (m *machine) fenceBelow(node string, boot uint64, eff *Effects) uint64 {
	return m.fence(&shoalpb.NodeBoot{Node: node, Boot: boot}, eff)
}

// fence applies f and returns the new fence number.
func (m *machine) fence(f *shoalpb.NodeBoot, eff *Effects) uint64 {
	number := m.streams.FenceNumber() + 1
	m.streams.Fence(number, []*shoalpb.NodeBoot{f})
	m.routes.followFence(f, number, m.rulesOf(m.version).KeepsRoutes)
	eff.Fences, eff.Nodes = true, true
	return number
}

// raiseFenceNumber raises the fence number although no process is fenced.
func (m *machine) raiseFenceNumber(eff *Effects) {
	m.streams.Fence(m.streams.FenceNumber()+1, nil)
	eff.Fences, eff.Nodes = true, true
}

// isFenced reports whether a source is a fenced process that has lost its routes.
func (m *machine) isFenced(source Source) bool {
	k, kept := m.routes.kept[source.Node]
	return source.Node != "" && source.Boot < m.streams.MinBoot(source.Node) && !(kept && source.Boot == k.boot)
}
