package acl

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

// minIndexedRules is the length from which a list is indexed. The lists of single users are shorter, and there are many.
const minIndexedRules = 32

// nameIndex finds the rules that may apply to a client, so that a file with a block for each device costs a login no more
// than a short one. Its lists have positions in ascending order. Immutable.
type nameIndex struct {
	byUser, byClient map[string][]int32
	others           []int32
}

func newNameIndex(rules []rule) *nameIndex {
	x := &nameIndex{byUser: map[string][]int32{}, byClient: map[string][]int32{}}
	for i := range rules {
		r, at := &rules[i], int32(i)
		add := func(to map[string][]int32, names ...string) {
			for _, name := range names {
				to[name] = append(to[name], at)
			}
		}
		switch {
		case r.user != nil:
			add(x.byUser, *r.user)
		case areExact(r.users):
			add(x.byUser, r.users...)
		case areExact(r.clients):
			add(x.byClient, r.clients...)
		default:
			x.others = append(x.others, at)
		}
	}
	return x
}

// areExact reports whether there are patterns, and each matches only itself.
func areExact(patterns []string) bool {
	return len(patterns) > 0 && !slices.ContainsFunc(patterns, func(p string) bool { return strings.ContainsAny(p, "*%") })
}

// candidates returns the ascending positions of all rules that apply to a client, and perhaps of others.
func (r *Rules) candidates(c *access.Client) []int32 {
	if len(r.rules) < minIndexedRules {
		return firstPositions[:len(r.rules)]
	}
	r.indexOnce.Do(func() { r.index = newNameIndex(r.rules) })
	list := slices.Concat(r.index.others, r.index.byUser[c.Identity.Username], r.index.byClient[c.ID])
	slices.Sort(list)
	return slices.Compact(list)
}

var firstPositions = func() (list [minIndexedRules]int32) {
	for i := range list {
		list[i] = int32(i)
	}
	return list
}()
