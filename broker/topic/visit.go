package topic

import "strings"

// Match calls yield once with the value of each filter that matches the Topic Name, until
// yield returns false. Wildcards at the start do not match a name that begins with '$'
// ([MQTT-4.7.2-1]). The order depends only on the filters and the name. Match does not
// allocate.
//
// At each level Match looks up at most the level itself, '+' and '#', and it visits no node
// twice. So a name of L levels costs at most min(2^L, nodes whose path matches a beginning of
// it).
func (t *Trie[V]) Match(name string, yield func(v V) bool) {
	t.root.match(name, true, !isReserved(name), yield)
}

// match visits the filters below n that match the levels in rest. more is false if no levels
// are left. wild is false if wildcards must not match the next level. It reports whether to
// continue.
func (n *node[V]) match(rest string, more, wild bool, yield func(v V) bool) bool {
	below := n.children
	// '#' matches any number of levels, even none: "sport/#" matches "sport".
	if wild && below != nil && below.hash != nil && !yield(below.hash.value) {
		return false
	}
	if !more {
		return !n.isSet() || yield(n.value)
	}
	if below == nil {
		return true
	}
	level, after, more := strings.Cut(rest, separator)
	if c := below.find(level); c != nil && !c.matchChild(rest, after, more, yield) {
		return false
	}
	if c := below.plus; wild && c != nil && !c.matchChild(rest, after, more, yield) {
		return false
	}
	return true
}

// matchChild does what match does, for a child whose own level matches. name begins with the level
// of the child, rest with the one after it.
func (n *node[V]) matchChild(name, rest string, more bool, yield func(v V) bool) bool {
	if n.children == nil {
		return !matchLevels(n.rest(), name) || yield(n.value)
	}
	return n.match(rest, more, true, yield)
}

// All calls yield for every filter with its value, until yield returns false. Unless the Trie
// is Unordered, the order is level by level: a filter comes before the longer filters that
// begin with it. Where two filters differ, "+" comes first, then text in ascending order of
// bytes, and "#" last.
func (t *Trie[V]) All(yield func(filter string, v V) bool) { t.root.all(cursor{}, yield) }

// all visits n and everything below it that comes after c. It reports whether to continue.
func (n *node[V]) all(c cursor, yield func(string, V) bool) bool {
	if !n.visitSelf(c, yield) {
		return false
	}
	children := n.children
	if children == nil {
		return true
	}
	if c.place != below && children.plus != nil && !children.plus.all(cursor{}, yield) {
		return false
	}
	if !children.each(c.level(), func(child *node[V]) bool {
		return child.all(c.at(child.level()), yield)
	}) {
		return false
	}
	return children.hash == nil || children.hash.all(cursor{}, yield)
}

// visitSelf visits only n itself, unless c excludes it.
func (n *node[V]) visitSelf(c cursor, yield func(string, V) bool) bool {
	return !n.isSet() || !n.isAfter(c) || yield(n.text(), n.value)
}

// isAfter reports whether the name of a node comes after c.
func (n *node[V]) isAfter(c cursor) bool {
	if c.place == before {
		return true
	}
	_, rest, more := strings.Cut(n.rest(), separator)
	return more && (c.place == here || CompareNames(rest, c.rest) > 0)
}
