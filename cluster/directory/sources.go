package directory

import (
	"cmp"
	"slices"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Source is the target of a route, and also the source of the stream that changes the
// route: a shard (Group) with durable subscribers, or a node's process with transient ones.
type Source struct {
	Group uint32
	Node  string
	Boot  uint64
}

func compareSources(a, b Source) int {
	return cmp.Or(strings.Compare(a.Node, b.Node), cmp.Compare(a.Boot, b.Boot), cmp.Compare(a.Group, b.Group))
}

// target is a source that has routes.
type target struct {
	Source
	id     int
	routes int // number of stored routes
}

// sources owns the small numbers, ids, that stand for targets in a targetSet. A source gets
// its id with its first route. The id of a fenced process is used again only after all
// routes of that process were removed. Ids are local to this replica and not part of the
// replicated state.
type sources struct {
	ids  map[Source]int
	byID []*target // by id; nil if the id is free
	free []int
	// alive has a bit for each id whose routes are valid. The routes of a fenced process
	// are not, even while they are still stored.
	alive []uint64
	// dead are the fenced processes whose routes are still stored.
	dead []*target
	// latest caches the last result of target, because most routes come many at a time from one source.
	latest *target
}

// target returns the target for source; it makes one if there is none.
func (s *sources) target(source Source) *target {
	if s.latest != nil && s.latest.Source == source {
		return s.latest
	}
	if id, ok := s.ids[source]; ok {
		s.latest = s.byID[id]
		return s.latest
	}
	t := &target{Source: source, id: len(s.byID)}
	if n := len(s.free); n > 0 {
		t.id, s.free = s.free[n-1], s.free[:n-1]
	} else {
		s.byID = append(s.byID, nil)
	}
	if source.Node != "" {
		t.Node = strings.Clone(source.Node)
	}
	if t.id/64 == len(s.alive) {
		s.alive = append(s.alive, 0)
	}
	s.byID[t.id] = t
	s.ids[t.Source] = t.id
	s.alive[t.id/64] |= 1 << (t.id % 64)
	return t
}

// invalidate invalidates the routes of all processes of node below boot, and returns how many
// processes had some.
func (s *sources) invalidate(node string, boot uint64) (killed int) {
	for source, id := range s.ids {
		if source.Node != node || source.Node == "" || source.Boot >= boot {
			continue
		}
		s.alive[id/64] &^= 1 << (id % 64)
		s.dead = append(s.dead, s.byID[id])
		delete(s.ids, source)
		killed++
	}
	s.latest = nil
	return killed
}

// release frees the id of the first dead process. None of its routes may be stored any
// more.
func (s *sources) release() {
	t := s.dead[0]
	s.byID[t.id] = nil
	s.free = append(s.free, t.id)
	if s.dead = s.dead[1:]; len(s.dead) == 0 {
		s.dead = nil
	}
}

// isAlive reports whether the routes of t are valid.
func isAlive(alive []uint64, t *target) bool {
	return t.id/64 < len(alive) && alive[t.id/64]>>(t.id%64)&1 == 1
}

// rows returns the living targets of a plain filter, for its RouteRow. Equal routes give
// equal rows, whatever the ids are.
func (s *sources) rows(set *targetSet, alive []uint64) (targets []*shoalpb.RouteTarget) {
	set.each(alive, func(id int, qos uint8) {
		o := s.byID[id]
		targets = append(targets, &shoalpb.RouteTarget{Group: o.Group, Node: o.Node, Boot: o.Boot, Qos: uint32(qos)})
	})
	slices.SortFunc(targets, func(a, b *shoalpb.RouteTarget) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Boot, b.Boot), cmp.Compare(a.Group, b.Group))
	})
	return targets
}
