package topic

import (
	"strings"
	"unsafe"
)

// Trie maps Topic Filters, or Topic Names, to values: one value for each. The zero Trie is
// empty and ready to use.
//
// Filters and names must be valid, because MaxLevels bounds the depth of every recursion
// here. Set and Delete take O(levels). A filter costs one node of about 80 bytes, and one more
// for each level that it shares with other filters and that they do not have yet. Delete
// leaves the Trie as if the filter had never been there.
//
// A Trie is not safe for concurrent use. Calls that only read may run at the same time as
// each other, but not at the same time as Set or Delete. A yield function must not change the
// Trie.
type Trie[V any] struct {
	// Unordered lets All visit filters in any order, and forbids MatchNamesAfter. This saves memory
	// and time where many filters differ in one level. Set it before the first filter.
	Unordered bool

	root  node[V]
	len   int
	bytes int
}

// node is one level of the hierarchy. A leaf also stands for the levels below it: so the last
// levels of a filter need no nodes until another filter shares them.
type node[V any] struct {
	// data and size are the text: see put and clear. Every cluster node holds the routes of all
	// subscriptions, so there may be millions of these. With a string instead, a filter takes 110
	// bytes instead of 94 (BenchmarkMemory).
	data *byte
	// children is nil if the node is a leaf. Then it has a value.
	children *children[V]
	value    V
	hash     uint32 // hash of the level, if the node is in a childTable
	// from is where the node's level begins in the text, or noValue.
	size, from uint16
}

// noValue is larger than the size of any text of a node without a value: such a level is followed
// by others in a filter.
const noValue = MaxBytes

// put gives the node a value. Its text is the whole filter or name, in which its level begins at
// from.
func (n *node[V]) put(filter string, from int, v V) {
	n.data, n.size, n.from, n.value = unsafe.StringData(filter), uint16(len(filter)), uint16(from), v
}

// clear takes the value away. The text is the level alone: a copy, because a part of a filter would
// keep all of it in memory after the filter is deleted.
func (n *node[V]) clear(level string) {
	var none V
	n.put(strings.Clone(level), noValue, none)
}

// isSet reports whether the node has a value. The root has no text.
func (n *node[V]) isSet() bool { return n.size > 0 && n.from <= n.size }

func (n *node[V]) text() string { return unsafe.String(n.data, n.size) }

// Set sets the value of filter to v, and replaces an earlier one.
func (t *Trie[V]) Set(filter string, v V) { *t.Grow(filter) = v }

// Grow returns the place of filter's value, and adds the filter with a zero value if it is
// missing. The place is valid until the next call of Set, Grow or Delete.
func (t *Trie[V]) Grow(filter string) *V {
	n, at := &t.root, 0
	for {
		level := levelAt(filter, at)
		c := n.child(level)
		if c == nil {
			var none V
			c = &node[V]{}
			c.put(filter, at, none)
			t.insert(n, c)
			t.len++
			return &c.value
		}
		if c.isAt(filter, at) {
			return &c.value
		}
		t.split(c, level)
		if at+len(level) == len(filter) {
			t.bytes += len(filter) - int(c.size)
			c.put(filter, at, c.value)
			t.len++
			return &c.value
		}
		n, at = c, at+len(level)+1
	}
}

// split gives a leaf that stands for several levels a node below it, which stands for all of
// them but the first.
func (t *Trie[V]) split(c *node[V], level string) {
	rest := int(c.from) + len(level) + 1
	if c.children != nil || rest > int(c.size) {
		return
	}
	below := &node[V]{}
	below.put(c.text(), rest, c.value)
	c.clear(level)
	t.bytes += len(level) - int(below.size)
	t.insert(c, below)
}

// insert adds a node below n.
func (t *Trie[V]) insert(n, c *node[V]) {
	if n.children == nil {
		n.children = &children[V]{}
	}
	n.children.insert(c, !t.Unordered)
	t.bytes += t.bytesOf(c)
}

// bytesOf returns about how many bytes a node takes.
func (t *Trie[V]) bytesOf(n *node[V]) int {
	if t.Unordered {
		return unorderedBytes + int(unsafe.Sizeof(*n)) + int(n.size)
	}
	return nodeBytes + int(unsafe.Sizeof(*n)) + int(n.size)
}

// Lookup returns the value of exactly this filter, without matching.
func (t *Trie[V]) Lookup(filter string) (V, bool) {
	if v := t.Find(filter); v != nil {
		return *v, true
	}
	var none V
	return none, false
}

// Find returns the place of filter's value, nil if there is none. It is valid until the next
// call of Set, Grow or Delete.
func (t *Trie[V]) Find(filter string) *V {
	n, at := &t.root, 0
	for at <= len(filter) {
		level := levelAt(filter, at)
		c := n.child(level)
		switch {
		case c == nil:
			return nil
		case c.isAt(filter, at):
			return &c.value
		}
		n, at = c, at+len(level)+1
	}
	return nil
}

// Delete removes filter and reports whether it was there.
func (t *Trie[V]) Delete(filter string) bool {
	if !t.remove(&t.root, filter, 0) {
		return false
	}
	t.len--
	return true
}

// Begins reports whether there is a filter whose first level is level.
func (t *Trie[V]) Begins(level string) bool { return t.root.child(level) != nil }

// Len returns the number of filters.
func (t *Trie[V]) Len() int { return t.len }

// Bytes estimates the memory of the Trie, including the filters, but not the data that the
// values point to.
func (t *Trie[V]) Bytes() int { return t.bytes }

// remove removes filter, whose levels before at lead to n, and the nodes that it alone has
// needed. It reports whether there was a value.
func (t *Trie[V]) remove(n *node[V], filter string, at int) bool {
	level := levelAt(filter, at)
	c := n.child(level)
	next := at + len(level) + 1
	switch {
	case c == nil:
		return false
	case !c.isAt(filter, at):
		if next > len(filter) || !t.remove(c, filter, next) {
			return false
		}
	case c.children == nil:
		t.drop(n, c)
		return true
	default:
		t.bytes += len(level) - int(c.size)
		c.clear(level)
	}
	t.collapse(c)
	return true
}

// drop removes a leaf below n.
func (t *Trie[V]) drop(n, c *node[V]) {
	n.children.remove(c)
	if n.children.isEmpty() {
		n.children = nil
	}
	t.bytes -= t.bytesOf(c)
}

// collapse undoes split: if a node has no value and its only child is a leaf, the node absorbs that
// leaf.
func (t *Trie[V]) collapse(c *node[V]) {
	if c.isSet() {
		return
	}
	only := c.children.only()
	if only == nil || only.children != nil {
		return
	}
	level := int(c.size)
	t.drop(c, only)
	t.bytes += int(only.size) - level
	c.put(only.text(), int(only.from)-level-1, only.value)
}

// levelAt returns the level of filter that begins at index at.
func levelAt(filter string, at int) string {
	level, _, _ := strings.Cut(filter[at:], separator)
	return level
}

// rest returns the levels that the node stands for.
func (n *node[V]) rest() string {
	if n.from > n.size {
		return n.text()
	}
	return n.text()[n.from:]
}

// level returns the node's own level.
func (n *node[V]) level() string { return levelAt(n.rest(), 0) }

// hasLevel reports whether the node's own level is level.
func (n *node[V]) hasLevel(level string) bool {
	rest := n.rest()
	return strings.HasPrefix(rest, level) && (len(rest) == len(level) || rest[len(level)] == '/')
}

// isAt reports whether the node has the value of filter. The levels of filter before at must
// lead to the node.
func (n *node[V]) isAt(filter string, at int) bool { return n.isSet() && n.rest() == filter[at:] }

// child returns the node for a level below n, or nil.
func (n *node[V]) child(level string) *node[V] {
	switch {
	case n.children == nil:
		return nil
	case level == "+":
		return n.children.plus
	case level == "#":
		return n.children.hash
	}
	return n.children.find(level)
}
