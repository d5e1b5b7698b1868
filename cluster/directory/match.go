package directory

import (
	"slices"
	"unsafe"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Targets says where one publish goes. Reuse it: once it has grown, Match allocates only
// for Shares.
type Targets struct {
	// Shards have durable subscribers, Nodes are processes with transient ones. Each occurs
	// once, in no particular order. A process may be in its grace.
	Shards []ShardTarget
	Nodes  []NodeTarget
	// Shares are the matching Shared Subscriptions; each gets one copy. Their members are
	// not in Shards and Nodes.
	Shares []ShareTargets
	sum    []qosBitmap
}

// ShardTarget is a shard, and the highest QoS of its matching subscribers.
type ShardTarget struct {
	Group uint32
	QoS   uint8
	// Picks are filled in by the caller that chooses members; Match leaves them empty.
	Picks []*shoalpb.Pick
}

// NodeTarget is a process, and the highest QoS of its matching subscribers.
type NodeTarget struct {
	Node string
	Boot uint64
	QoS  uint8
	// Picks are as in ShardTarget.
	Picks []*shoalpb.Pick
}

// Match fills t with everything that a publish to the Topic Name must go to.
func (m *machine) Match(topic string, t *Targets) { m.routes.match(topic, t) }

func (r *routes) match(topic string, t *Targets) {
	t.Shards, t.Nodes = t.Shards[:0], t.Nodes[:0]
	t.sum = slices.Grow(t.sum[:0], len(r.sources.alive))[:len(r.sources.alive)]
	clear(t.sum)
	r.matchShares(topic, t)
	r.trie.Match(topic, func(p filterPos) bool {
		r.filters.at(p).merge(t.sum)
		return true
	})
	for i := range t.sum {
		t.sum[i].each(r.sources.alive[i], func(bit int, qos uint8) {
			if o, _ := r.presentSource(r.sources.byID[64*i+bit].Source); o.Node == "" {
				t.Shards = append(t.Shards, ShardTarget{Group: o.Group, QoS: qos})
			} else {
				t.Nodes = append(t.Nodes, NodeTarget{Node: o.Node, Boot: o.Boot, QoS: qos})
			}
		})
	}
}

// HasRoutes reports whether anybody subscribes to a Topic Filter whose first level is level.
func (m *machine) HasRoutes(level string) bool { return m.routes.hasFirstLevel(level) }

func (r *routes) hasFirstLevel(level string) bool {
	return r.trie.Begins(level) || r.shared.byFilter.Begins(level)
}

// Share returns the candidates of a Shared Subscription: none if it has no members.
func (m *machine) Share(name string) ShareTargets { return m.routes.shareTargets(name) }

func (r *routes) shareTargets(name string) ShareTargets {
	if sh := r.shared.share(name); sh != nil {
		return ShareTargets{Share: name, Candidates: r.candidates(sh), Turns: sh.turns}
	}
	return ShareTargets{Share: name}
}

// Bytes returns approximately how many bytes of memory t takes.
func (t *Targets) Bytes() int {
	n := int(unsafe.Sizeof(*t)) + cap(t.Shards)*int(unsafe.Sizeof(ShardTarget{})) + cap(t.Nodes)*int(unsafe.Sizeof(NodeTarget{})) +
		cap(t.Shares)*int(unsafe.Sizeof(ShareTargets{})) + cap(t.sum)*int(unsafe.Sizeof(qosBitmap{}))
	for i := range t.Shares {
		n += cap(t.Shares[i].Candidates) * int(unsafe.Sizeof(ShareCandidate{}))
	}
	return n
}

// recentChanges owns the list of the latest route changes. A cache of matches reads it to learn which
// results may have changed.
type recentChanges struct {
	// generation grows whenever Match may return something else. The element of changes at
	// generation % len(changes) is the filter that changed: only Topic Names that it
	// matches are affected, or all if it is empty.
	generation uint64
	changes    [maxRecentChanges]string
}

// record notes that Match may return something else for Topic Names that filter matches, or
// for all if it is empty.
func (c *recentChanges) record(filter string) {
	c.generation++
	c.changes[c.generation%maxRecentChanges] = filter
}

// Generation changes whenever the result of Match may have changed.
func (m *machine) Generation() uint64 { return m.routes.recent.generation }

// Changed returns the Topic Filter of the route change that led to a generation: only for
// Topic Names that it matches may Match have another result. It returns "" if that is
// possible for all Topic Names, or if the change is not remembered any more.
func (m *machine) Changed(generation uint64) string { return m.routes.recent.filterAt(generation) }

func (c *recentChanges) filterAt(generation uint64) string {
	if c.generation-generation >= maxRecentChanges {
		return ""
	}
	return c.changes[generation%maxRecentChanges]
}
