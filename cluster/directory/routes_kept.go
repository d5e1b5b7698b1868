package directory

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A process keeps its routes through its grace, and has them again with its claim. Meanwhile it stays a target, so the
// others know which messages they skip for it. It is no candidate of a Shared Subscription.

// keptRoutes describes a process whose routes have outlived a fence.
type keptRoutes struct {
	// boot is that of the routes' source, which does not change with a claim. present is the process's latest one.
	boot, present uint64
	// fence is the fence number at which its latest grace began.
	fence  uint64
	isAway bool
}

// KeptRoutes returns the fence number at which the latest grace of a node's process began, 0 if the process has had none, or
// has lost its routes with it.
func (m *machine) KeptRoutes(node string) (fence uint64) { return m.routes.kept[node].fence }

// followFence ends the routes of a fenced process, unless it may come back to them.
func (r *routes) followFence(f *shoalpb.NodeBoot, number uint64, keeps bool) {
	k, had := r.kept[f.Node]
	switch {
	case f.Kept && keeps:
		if k.present = f.Boot - 1; !had {
			k.boot = k.present
		}
		k.fence, k.isAway = number, true
	case f.Origin != 0 && had:
		k.present, k.isAway = f.Boot, false
	default:
		delete(r.kept, f.Node)
		r.fence(f.Node, f.Boot)
		return
	}
	r.kept[f.Node] = k
	r.recent.record("")
}

// storedSource returns the source under which the routes of a shard or a living process are stored.
func (r *routes) storedSource(s Source) Source {
	if k, ok := r.kept[s.Node]; ok && s.Boot == k.present {
		s.Boot = k.boot
	}
	return s
}

// presentSource is the opposite of storedSource. isAway says that the process is in its grace.
func (r *routes) presentSource(s Source) (present Source, isAway bool) {
	k, ok := r.kept[s.Node]
	if ok {
		s.Boot = k.present
	}
	return s, k.isAway
}

// EachRoute visits the filters of the kept routes of a node that match a Topic Name.
func (m *machine) EachRoute(node, topic string, visit func(filter string)) {
	r := m.routes
	source := Source{Node: node, Boot: r.kept[node].boot}
	id, ok := r.sources.ids[source]
	if !ok {
		return
	}
	r.trie.Match(topic, func(p filterPos) bool {
		f := r.filters.at(p)
		if _, has := f.qos(id); has {
			visit(f.name)
		}
		return true
	})
	r.shared.byFilter.Match(topic, func(set *shareSet) bool {
		for _, sh := range set.shares {
			if slices.ContainsFunc(sh.targets, func(t shareTarget) bool { return t.Source == source }) {
				visit(sh.name)
			}
		}
		return true
	})
}
