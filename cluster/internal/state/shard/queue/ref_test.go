package queue

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestPickText: an entry knows its Shared Subscription and who has passed it on, also as a text.
func TestPickText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := &shoalpb.Pick{Share: "$share/" + rapid.StringMatching(`[ab]{1,3}/[a+]{1,2}`).Draw(t, "share")}
		p.Passed = rapid.SliceOfN(rapid.StringMatching(`[a-c]{1,2}`), 0, 3).Draw(t, "passed")
		o := &Origin{Share: PickText(p)}
		if again := PickOf(o.Text()); again.Share != p.Share || !slices.Equal(again.Passed, p.Passed) || !again.Only {
			t.Fatalf("%v became %v", p, again)
		}
		if !o.IsShared() || o.ShareName() != p.Share || o.WasPassed() != (len(p.Passed) > 0) {
			t.Fatalf("%v: of %s, passed on %t", p, o.ShareName(), o.WasPassed())
		}
	})
	var none *Origin
	if none.IsShared() || none.WasPassed() || none.Text() != "" || none.List() != nil {
		t.Error("an entry without identifiers has something")
	}
}

// TestSearchForAMemberEnds: each member and each target is tried once, and the lists are limited. A pick that
// several targets got is not changed by any of them.
func TestSearchForAMemberEnds(t *testing.T) {
	p := &shoalpb.Pick{Share: "$share/g/t"}
	for steps := 0; ; steps++ {
		one, two := PassedBy("one", p), PassedBy("two", p)
		if one == nil {
			if steps != MaxPassed {
				t.Errorf("after %d members nobody gets the message", steps)
			}
			break
		}
		if !one.Only || one.Passed[steps] != "one" || two.Passed[steps] != "two" {
			t.Fatalf("step %d: %v and %v", steps, one, two)
		}
		p = one
	}
	p = PassedBy("c", &shoalpb.Pick{Share: "$share/g/t"})
	for steps := 0; ; steps++ {
		next := Without(&shoalpb.Target{Group: uint32(steps)}, p)
		if next == nil {
			if steps != maxWithout {
				t.Errorf("after %d targets nobody gets the message", steps)
			}
			break
		}
		if p = next; len(p.Without) != steps+1 || len(p.Passed) != 1 {
			t.Fatalf("step %d: %v", steps, p)
		}
	}
}
