package directory

import "slices"

// DirtyRefs returns how many rows of routes the next checkpoint would write or delete.
//
// Deprecated: A node needs no such count, and it takes a sort of all changed filters.
func (m *Machine) DirtyRefs() int {
	filters := slices.Concat(m.routes.dirty...)
	slices.Sort(filters)
	return len(slices.Compact(filters))
}
