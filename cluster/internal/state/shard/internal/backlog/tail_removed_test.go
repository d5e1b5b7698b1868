//test:package serial

package backlog

import (
	"math/rand/v2"
	"testing"
)

func TestRemovedRecordsIsASet(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var set removedRecords
	var model [4 * removedPage]bool
	for range 300 {
		for range 20 {
			n := r.Uint64N(3 * removedPage)
			if set.has(n) != model[n] {
				t.Fatalf("has(%d) is %t", n, set.has(n))
			}
			set.add(n)
			model[n] = true
		}
		from, want := r.Uint64N(3*removedPage), 0
		to := from + r.Uint64N(removedPage)
		for n := from; n < to; n++ {
			if model[n] {
				want, model[n] = want+1, false
			}
		}
		if got := set.clear(from, to); got != want {
			t.Fatalf("%d to %d had %d records, want %d", from, to, got, want)
		}
	}
	if set.clear(0, uint64(len(model))); len(set) > 0 {
		t.Errorf("an empty set has %d pages", len(set))
	}
}
