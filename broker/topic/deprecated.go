package topic

import "math"

// MatchNames calls yield for each name in the Trie that the Topic Filter matches.
//
// Deprecated: Use [Trie.MatchNamesAfter], which bounds the work of a call.
func (t *Trie[V]) MatchNames(filter string, yield func(name string, v V) bool) {
	t.root.matchNames(filter, cursor{}, true, &walk[V]{yield: yield, left: math.MaxInt})
}

// Generation counts the filters that were added and those that were deleted.
//
// Deprecated: Use a [Cache], which forgets only the matches that a change affects.
func (t *Trie[V]) Generation() uint64 {
	added := uint64(t.len) + t.deleted
	return added + t.deleted
}
