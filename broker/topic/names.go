package topic

import "strings"

// MatchNamesAfter is for a Trie of Topic Names. It calls yield for each name that the Topic Filter
// matches, with its value, in the order of All, until yield returns false. Wildcards at the
// start do not match names that begin with '$' ([MQTT-4.7.2-1]). It visits at most the nodes
// whose path matches a beginning of the filter, and all nodes below '#'.
//
// It begins after the name after, which need not be in the Trie. Use it to read a long result in
// pages: continuing costs O(levels), no matter how many names came before.
//
// A filter may match few of the nodes that are visited. So MatchNamesAfter stops after about
// work nodes. It then returns more, and the place at which to continue, which need not be a
// name that matches. work must be larger than the number of levels in filter, otherwise there
// is no progress. If yield ends the visit, more is false.
func (t *Trie[V]) MatchNamesAfter(filter, after string, work int, yield func(name string, v V) bool) (place string, more bool) {
	w := &walk[V]{yield: yield, left: work}
	if filter == Everything {
		t.root.matchNames("#", cursor{below, after}, false, w)
	} else {
		t.root.matchNames(filter, cursor{below, after}, true, w)
	}
	return w.place, w.stopped
}

// Everything makes MatchNamesAfter visit all names, also those that begin with $. It is not a valid
// Topic Filter, so no client can use it.
const Everything = "$#"

// walk is the state of one call of MatchNamesAfter.
type walk[V any] struct {
	yield func(string, V) bool
	left  int // nodes that may still be visited
	// stopped: the limit was reached, and the visit ended at place.
	stopped bool
	place   string
}

// exceedsLimit counts a node. It returns true if the limit is exceeded: then the visit ends at this
// node.
func (w *walk[V]) exceedsLimit(level string) bool {
	if w.left--; w.left >= 0 {
		return false
	}
	w.stopped, w.place = true, level
	return true
}

// prependLevel handles the result of a visit below a node: it adds the node's level to place.
func (w *walk[V]) prependLevel(level string, goOn bool) bool {
	if w.stopped {
		w.place = level + separator + w.place
	}
	return goOn
}

// matchNames visits the names below n that match the levels of filter and come after c. top
// is true at the root. It reports whether to continue.
func (n *node[V]) matchNames(filter string, c cursor, top bool, w *walk[V]) bool {
	level, rest, more := strings.Cut(filter, separator)
	step := func(child *node[V]) bool {
		own := child.level()
		next := c.at(own)
		switch {
		case top && level != own && isReserved(own):
			return true
		case level == "#":
			return child.all(next, w.yield)
		case more && rest != "#" && w.exceedsLimit(own): // with '#' there is always a match
			return false
		case child.children == nil:
			return (!matchLevels(filter, child.rest()) || child.visitSelf(next, w.yield)) && (more || !w.exceedsLimit(own))
		case more:
			return w.prependLevel(own, child.matchNames(rest, next, false, w))
		default:
			return child.visitSelf(next, w.yield) && !w.exceedsLimit(own)
		}
	}
	switch {
	case level == "#" && !n.visitSelf(c, w.yield):
		return false
	case n.children == nil:
		return true
	case level == "#", level == "+":
		return n.children.each(c.level(), step)
	}
	child := n.children.find(level)
	return child == nil || level < c.level() || step(child)
}

// cursor is a position in the order of names, relative to a node.
type cursor struct {
	place place
	// rest is the levels between the node and the position, if place is below.
	rest string
}

type place uint8

const (
	before place = iota // before the node, so everything here comes after it
	here                // the node itself, so everything below comes after it
	below               // below the node, so a part of that comes after it
)

// level returns the first level below the node that may contain names after the position.
func (c cursor) level() string {
	if c.place != below {
		return ""
	}
	level, _, _ := strings.Cut(c.rest, separator)
	return level
}

// at returns the cursor relative to a child. The child must not be before level().
func (c cursor) at(child string) cursor {
	if c.place != below {
		return cursor{}
	}
	level, rest, more := strings.Cut(c.rest, separator)
	switch {
	case child != level:
		return cursor{}
	case more:
		return cursor{below, rest}
	}
	return cursor{place: here}
}

// CompareNames compares two Topic Names, or their last levels, in the order of Trie.All. It is not the
// order of bytes: "a/b" comes before "a-b", and "a-b" before "b".
func CompareNames(a, b string) int {
	for {
		x, aRest, aMore := strings.Cut(a, separator)
		y, bRest, bMore := strings.Cut(b, separator)
		if order := strings.Compare(x, y); order != 0 {
			return order
		}
		switch {
		case aMore && bMore:
			a, b = aRest, bRest
		case aMore:
			return 1
		case bMore:
			return -1
		default:
			return 0
		}
	}
}
