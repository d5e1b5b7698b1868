package topic

import (
	"slices"
	"strings"
)

// children are the nodes below a node, by level. The wildcards have their own fields, so that
// a lookup of text cannot find them.
type children[V any] struct {
	plus, hash *node[V]
	// few holds up to maxLinearChildren other nodes, in ascending order. If there are more, table holds all
	// of them, until half as many are left.
	few   []*node[V]
	table *childTable[V]
}

// childTable holds the children of a node that has many. It finds a level by its hash. To visit levels
// in order it can also keep runs: ascending slices of 1 to maxRun nodes, one after the other.
// Together they are a sorted list in which an insertion moves at most maxRun pointers.
//
// There may be millions of nodes, and matching waits for an insertion. So the hash table has
// segments (extendible hashing), and an insertion moves the nodes of one segment at most.
type childTable[V any] struct {
	// segments are indexed by the first bits of a hash. Neighbouring elements may point to the same segment.
	segments []*segment[V]
	count    int
	runs     [][]*node[V] // nil if the order does not matter
}

func (c *children[V]) isEmpty() bool {
	return c.plus == nil && c.hash == nil && len(c.few) == 0 && c.table == nil
}

// only returns the node if there is exactly one, otherwise nil.
func (c *children[V]) only() *node[V] {
	switch {
	case c.table != nil, len(c.few) > 1, c.plus != nil && c.hash != nil:
		return nil
	case len(c.few) == 0 && c.hash == nil:
		return c.plus
	case len(c.few) == 0:
		return c.hash
	case c.plus == nil && c.hash == nil:
		return c.few[0]
	}
	return nil
}

// find returns the node of a level, or nil. level must not be a wildcard.
func (c *children[V]) find(level string) *node[V] {
	if c.table != nil {
		return c.table.find(level)
	}
	for _, n := range c.few {
		if n.hasLevel(level) {
			return n
		}
	}
	return nil
}

// insert adds a node. There must be none for its level. ordered says whether each has to visit
// nodes in order.
func (c *children[V]) insert(n *node[V], ordered bool) {
	switch level := n.level(); {
	case level == "+":
		c.plus = n
	case level == "#":
		c.hash = n
	case c.table != nil:
		c.table.insert(n)
	case len(c.few) < maxLinearChildren:
		i, _ := search(c.few, level)
		c.few = slices.Insert(c.few, i, n)
	default:
		c.table = newChildTable(c.few, ordered)
		c.table.insert(n)
		c.few = nil
	}
}

// remove removes a node, which must be there.
func (c *children[V]) remove(n *node[V]) {
	switch {
	case n == c.plus:
		c.plus = nil
	case n == c.hash:
		c.hash = nil
	case c.table != nil:
		if c.table.remove(n); c.table.count <= maxLinearChildren/2 {
			c.few, c.table = c.table.sorted(), nil
		}
	default:
		i, _ := search(c.few, n.level())
		c.few = slices.Delete(c.few, i, i+1)
	}
}

// each calls yield for the nodes from level from on, without wildcards, until yield returns
// false. The nodes come in ascending order, unless there are many and their order does not
// matter; then from must be empty. It reports whether to continue.
func (c *children[V]) each(from string, yield func(*node[V]) bool) bool {
	switch {
	case c.table == nil:
		return eachOf(c.few, from, yield)
	case c.table.runs == nil:
		return c.table.all(yield)
	}
	for _, run := range c.table.runs[c.table.runIndex(from):] {
		if !eachOf(run, from, yield) {
			return false
		}
	}
	return true
}

func eachOf[V any](nodes []*node[V], from string, yield func(*node[V]) bool) bool {
	i, _ := search(nodes, from)
	for _, n := range nodes[i:] {
		if !yield(n) {
			return false
		}
	}
	return true
}

// newChildTable returns a childTable with these nodes. They must be in ascending order, and at least one.
func newChildTable[V any](nodes []*node[V], ordered bool) *childTable[V] {
	w := &childTable[V]{segments: []*segment[V]{{slots: make([]*node[V], minSlots)}}}
	if ordered {
		w.runs = [][]*node[V]{nodes}
	}
	for _, n := range nodes {
		w.addToTable(n)
	}
	return w
}

// sorted returns the nodes in ascending order.
func (w *childTable[V]) sorted() []*node[V] {
	nodes := make([]*node[V], 0, maxLinearChildren)
	w.all(func(n *node[V]) bool {
		i, _ := search(nodes, n.level())
		nodes = slices.Insert(nodes, i, n)
		return true
	})
	return nodes
}

// runIndex returns the index of the run that contains level, or into which it belongs.
func (w *childTable[V]) runIndex(level string) int {
	i, exact := slices.BinarySearchFunc(w.runs, level, func(run []*node[V], level string) int {
		return strings.Compare(run[0].level(), level)
	})
	if exact {
		return i
	}
	return max(i-1, 0)
}

func (w *childTable[V]) insert(n *node[V]) {
	w.addToTable(n)
	if w.runs == nil {
		return
	}
	level := n.level()
	r := w.runIndex(level)
	i, _ := search(w.runs[r], level)
	run := slices.Insert(w.runs[r], i, n)
	w.runs[r] = run
	if len(run) > maxRun {
		upper := slices.Clone(run[maxRun/2:])
		w.runs = slices.Insert(w.runs, r+1, upper)
		w.runs[r] = slices.Delete(run, maxRun/2, len(run))
	}
}

func (w *childTable[V]) remove(n *node[V]) {
	w.removeFromTable(n)
	if w.runs == nil {
		return
	}
	level := n.level()
	r := w.runIndex(level)
	i, _ := search(w.runs[r], level)
	w.runs[r] = slices.Delete(w.runs[r], i, i+1)
	if len(w.runs[r]) == 0 {
		w.runs = slices.Delete(w.runs, r, r+1)
		return
	}
	w.mergeRuns(r)
	w.mergeRuns(r - 1)
}

// mergeRuns merges the runs r and r+1 if both exist and are short together. So two short runs
// never stay next to each other.
func (w *childTable[V]) mergeRuns(r int) {
	if r < 0 || r+1 >= len(w.runs) || len(w.runs[r])+len(w.runs[r+1]) > maxRun/2 {
		return
	}
	w.runs[r] = append(w.runs[r], w.runs[r+1]...)
	w.runs = slices.Delete(w.runs, r+1, r+2)
}

// search returns the index of level in ascending nodes, or the index at which to insert it.
func search[V any](nodes []*node[V], level string) (int, bool) {
	return slices.BinarySearchFunc(nodes, level, func(n *node[V], level string) int {
		return strings.Compare(n.level(), level)
	})
}
