package backlog

import (
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestWiden: what either list allows is allowed, and a list that has not changed denies what it did.
func TestWiden(t *testing.T) {
	denies := func(rules []*shoalpb.ReceiveRule, name string) bool {
		q := &Queue{}
		q.ensureMore().denial = &denial{rules: rules}
		return q.IsDenied(&shoalpb.Message{Topic: name}, nil)
	}
	list := rapid.Custom(func(t *rapid.T) (rules []*shoalpb.ReceiveRule) {
		filters := rapid.SliceOfN(rapid.SampledFrom([]string{"a/a", "a/b", "b/a", "a/#", "+/a", "#"}), 0, 5).Draw(t, "filters")
		for _, f := range append(filters, "") {
			rules = append(rules, &shoalpb.ReceiveRule{Filter: f, Allow: rapid.Bool().Draw(t, "allow")})
		}
		return rules
	})
	rapid.Check(t, func(t *rapid.T) {
		old, now := list.Draw(t, "old"), list.Draw(t, "now")
		for _, name := range []string{"a/a", "a/b", "a/c", "b/a", "b/b", "$s"} {
			if denies(widen(old, now), name) && (!denies(old, name) || !denies(now, name)) {
				t.Fatalf("%s is denied by %v", name, widen(old, now))
			}
			if denies(widen(old, old), name) != denies(old, name) {
				t.Fatalf("%s is judged otherwise by %v", name, widen(old, old))
			}
		}
	})
}
