//test:package serial

package ordered

import (
	"math/rand/v2"
	"testing"
)

// TestHeap moves and removes elements by the places that they were told, and takes the rest
// out in order.
func TestHeap(t *testing.T) {
	type element struct{ at, place int }
	r := rand.New(rand.NewPCG(1, 2))
	h := NewHeap(func(a, b *element) bool { return a.at < b.at }, func(e *element, place int) { e.place = place })
	var all []*element
	for i := range 1000 {
		e := &element{at: r.IntN(1 << 30)}
		all = append(all, e)
		h.Push(e)
		switch other := all[r.IntN(i+1)]; {
		case other.place == 0:
		case r.IntN(3) == 0:
			h.Remove(other.place)
		default:
			other.at = r.IntN(1 << 30)
			h.Set(other.place, other)
		}
	}
	left := 0
	for _, e := range all {
		if e.place > 0 {
			left++
			if h.At(e.place) != e {
				t.Fatalf("the element of %d is not at its place", e.at)
			}
		}
	}
	if left != h.Len() {
		t.Fatalf("%d elements are in the heap, which has %d", left, h.Len())
	}
	for last := 0; h.Len() > 0; left-- {
		e := h.First()
		if e.at < last || e.place != 1 {
			t.Fatalf("%d, at place %d, comes after %d", e.at, e.place, last)
		}
		last = e.at
		h.Remove(1)
		if e.place != 0 {
			t.Fatalf("an element that is out has place %d", e.place)
		}
	}
}
