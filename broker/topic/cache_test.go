package topic

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// TestCacheModel: whatever has changed, what a Cache remembers is what a new match
// would find, and it takes no more than its bound.
func TestCacheModel(t *testing.T) {
	names := []string{"a", "b", "a/b", "a/b/c", "$s/x"}
	filters := []string{"a", "b", "a/b", "+", "#", "a/+", "a/#", "+/b", "$s/+", "a/" + strings.Repeat("x", maxCachedFilterBytes)}
	rapid.Check(t, func(t *rapid.T) {
		c := NewCache[string](cacheShare * 160) // some do not fit
		filed := make(map[string]int)           // filter → version
		find := func(name string) string {
			var found []string
			for filter, version := range filed {
				if MatchOne(filter, name) {
					found = append(found, fmt.Sprint(filter, version))
				}
			}
			slices.Sort(found)
			return strings.Join(found, " ")
		}
		version := 0
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				filter := rapid.SampledFrom(filters).Draw(t, "filter")
				version++
				filed[filter] = version
				c.Change(filter)
			},
			"many": func(*rapid.T) {
				for range cacheChanges {
					c.Change("elsewhere")
				}
			},
			"delete": func(t *rapid.T) {
				filter := rapid.SampledFrom(filters).Draw(t, "filter")
				delete(filed, filter)
				c.Change(filter)
			},
			"put": func(t *rapid.T) {
				name := rapid.SampledFrom(names).Draw(t, "name")
				v := find(name)
				c.Put(name, v, len(v), c.Now())
			},
			"": func(t *rapid.T) {
				for _, name := range names {
					if v, ok := c.Get(name); ok && v != find(name) {
						t.Fatalf("%s: remembered %q, is %q", name, v, find(name))
					}
				}
				if int64(c.Bytes()) > c.limit.Load() {
					t.Fatalf("%d bytes", c.Bytes())
				}
			},
		})
	})
}

// A change elsewhere leaves a name in the Cache.
func TestCacheForgetsWhatHasChanged(t *testing.T) {
	c := NewCache[int](1 << 20)
	c.Put("a/b", 1, 0, c.Now())
	for _, filter := range []string{"a", "+", "b/#", "a/b/c"} {
		c.Change(filter)
		if _, ok := c.Get("a/b"); !ok {
			t.Errorf("a/b is forgotten for %s", filter)
		}
	}
	c.Change("a/+")
	if _, ok := c.Get("a/b"); ok {
		t.Error("a/b is remembered after a change of a/+")
	}
}

// TestCacheOfManyNames: a Cache that grows loses nothing, and mixes nothing up.
func TestCacheOfManyNames(t *testing.T) {
	const names = 10_000
	c := NewCache[int](1 << 20)
	for i := range names {
		c.Put(fmt.Sprint("site/", i), i, 0, c.Now())
	}
	for i := range names {
		if v, ok := c.Get(fmt.Sprint("site/", i)); !ok || v != i {
			t.Fatalf("site/%d: %d, %t", i, v, ok)
		}
		if _, ok := c.Get(fmt.Sprint("elsewhere/", i)); ok {
			t.Fatalf("elsewhere/%d is known", i)
		}
	}
}
