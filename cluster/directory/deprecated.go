package directory

import "slices"

// DirtyRefs returns how many rows of routes the next checkpoint would write or delete.
//
// Deprecated: A node needs no such count, and it takes a sort of all changed filters.
func (m *machine) DirtyRefs() int {
	filters := slices.Concat(m.routes.dirty...)
	slices.Sort(filters)
	return len(slices.Compact(filters))
}

// PickLocal chooses like PickNext among the local candidates. If others have a better
// precedence, it chooses among all.
//
// Deprecated: It does not know where the members of a shard are connected. Use Pick of routing.View.
func (s *ShareTargets) PickLocal(qos uint8, local func(*ShareCandidate) bool) (c *ShareCandidate, member uint64) {
	near := ShareTargets{Share: s.Share, Turns: s.Turns}
	for i := range s.Candidates {
		if local(&s.Candidates[i]) {
			near.Candidates = append(near.Candidates, s.Candidates[i])
		}
	}
	here, some := near.precedence(qos)
	if anywhere, _ := s.precedence(qos); !some || here != anywhere {
		return s.PickNext(qos)
	}
	return near.PickNext(qos)
}
