package acl

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/broker/access"
)

// TestCandidates: the index finds each rule that applies, once and in order, and none that names only others.
func TestCandidates(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.SampledFrom([]string{"", "a", "b", "ab"})
		patterns := rapid.OneOf(rapid.Just([]string(nil)), rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "ab", "a*", "%u", "%c"}), 1, 2))
		r := &Rules{rules: rapid.SliceOfN(rapid.Custom(func(t *rapid.T) rule {
			return rule{user: rapid.Ptr(name, true).Draw(t, "user"), users: patterns.Draw(t, "users"), clients: patterns.Draw(t, "clients")}
		}), minIndexedRules, 2*minIndexedRules).Draw(t, "rules")}
		c := &access.Client{ID: name.Draw(t, "client"), Identity: &access.Identity{Username: name.Draw(t, "name")}}
		list := r.candidates(c)
		if !slices.IsSorted(list) || len(slices.Compact(slices.Clone(list))) != len(list) {
			t.Fatalf("out of order: %v", list)
		}
		for i := range r.rules {
			x, isListed := &r.rules[i], slices.Contains(list, int32(i))
			if x.appliesToClient(c) && !isListed || x.user != nil && *x.user != c.Identity.Username && isListed {
				t.Fatalf("rule %d is listed: %t", i, isListed)
			}
		}
	})
}
