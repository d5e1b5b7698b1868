package ordered

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestList compares a List with a map, over many more elements than a chunk has.
func TestList(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	l, names := NewList(func(name string) string { return name }), map[string]bool{}
	change := func(i int, there bool) {
		switch name := fmt.Sprint(i); {
		case there && !names[name]:
			names[name] = true
			l.Insert(name)
		case !there && names[name]:
			delete(names, name)
			l.Remove(name)
		}
	}
	for _, most := range []int{20_000, 300, 5_000, 0} { // grow, shrink, and so on
		for range 60_000 {
			i := r.IntN(20_000)
			change(i, i < most)
		}
		for i := range 20_000 {
			change(i, i < most)
		}
		var got []string
		l.From("", func(name string) bool {
			got = append(got, name)
			return true
		})
		if !slices.Equal(got, slices.Sorted(maps.Keys(names))) {
			t.Fatalf("%d elements are listed, of %d", len(got), len(names))
		}
		if room := len(l.chunks) * Chunk; room > 5*most+Chunk {
			t.Errorf("room for %d, with %d elements", room, most)
		}
	}
}

// TestFrom: a list of sessions is read in pages, each from the last name of the page before, which may be gone by then. So a
// visit begins with the first element that is not before a name, wherever the chunks begin and end.
func TestFrom(t *testing.T) {
	l := NewList(func(name string) string { return name })
	var names []string
	for i := range 3*Chunk + 1 {
		names = append(names, fmt.Sprintf("%05d", 2*i))
	}
	r := rand.New(rand.NewPCG(3, 4))
	for _, i := range r.Perm(len(names)) {
		l.Insert(names[i])
	}
	for i := range 2*len(names) + 1 {
		name := fmt.Sprintf("%05d", i) // every second one is not there
		var got []string
		l.From(name, func(found string) bool {
			got = append(got, found)
			return len(got) < 2
		})
		at, _ := slices.BinarySearch(names, name)
		if want := names[at:min(at+2, len(names))]; !slices.Equal(got, want) {
			t.Fatalf("from %s on come %v, want %v", name, got, want)
		}
	}
}
