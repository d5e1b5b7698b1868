package topic

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestPatterns: different filters with the same pattern never match the same name, so the number of
// patterns bounds the matches. What was added and removed again leaves nothing.
func TestPatterns(t *testing.T) {
	level := rapid.SampledFrom([]string{"a", "b", "", "+", "#"})
	rapid.Check(t, func(t *rapid.T) {
		filters := rapid.SliceOfNDistinct(rapid.Custom(func(t *rapid.T) string {
			levels := rapid.SliceOfN(level, 1, 5).Draw(t, "levels")
			for i, l := range levels[:len(levels)-1] {
				if l == "#" {
					levels[i] = "a"
				}
			}
			return strings.Join(levels, "/")
		}), 2, 20, rapid.ID).Draw(t, "filters")
		name := strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", ""}), 1, 5).Draw(t, "name"), "/")
		p, matching := Patterns[string]{}, map[uint64]string{}
		for _, f := range filters {
			if f == "" || ValidateFilter(f) != nil {
				continue
			}
			p.Add("c", f)
			if h := patternOf(f); h != 0 && name != "" && MatchOne(f, name) {
				if other := matching[h]; other != "" {
					t.Fatalf("%q and %q match %q and have the same pattern", f, other, name)
				}
				matching[h] = f
			}
		}
		if len(matching) > len(p["c"]) {
			t.Fatalf("%d filters match, and there are %d patterns", len(matching), len(p["c"]))
		}
		for _, f := range filters {
			if f != "" && ValidateFilter(f) == nil {
				p.Remove("c", f)
			}
		}
		if len(p) != 0 {
			t.Fatalf("after all filters were removed there are %v", p)
		}
	})
}

// TestPatternsFit: a session may have many filters with wildcards at the same levels, such as one for each
// device. The limit counts only filters that can all match one message, because they make it expensive.
func TestPatternsFit(t *testing.T) {
	list := func(format string) (filters []string) {
		for i := range MaxPatterns + 1 {
			filters = append(filters, fmt.Sprintf(format, i))
		}
		return filters
	}
	p := Patterns[string]{}
	for _, format := range []string{"device/%d", "device/%d/+/status/#", "$share/g/device/%d/#", "+/%d/#"} {
		if !p.Fit("c", list(format)...) {
			t.Errorf("%q does not fit", format)
		}
	}
	groups := list("$share/%d/t")
	if p.Fit("c", groups...) {
		t.Errorf("%d groups fit", len(groups))
	}
	for _, f := range groups[1:] {
		if !p.Fit("c", f) {
			t.Fatalf("%q does not fit", f)
		}
		p.Add("c", f)
	}
	if !p.Fit("c", groups[1:]...) || p.Fit("c", groups[0]) || !p.Fit("another", groups[0]) {
		t.Error("a full session cannot repeat its subscriptions, or get more, or others cannot")
	}
}
