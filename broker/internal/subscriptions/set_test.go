package subscriptions

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// TestSet: a Set finds what a map has.
func TestSet(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x Set[*client]
		model := map[string]*subscription[*client]{}
		for range rapid.IntRange(0, 100).Draw(t, "steps") {
			filter := fmt.Sprint(rapid.IntRange(0, 30).Draw(t, "filter"))
			sub := x.find(filter)
			if sub != model[filter] {
				t.Fatalf("%s: %v, want %v", filter, sub, model[filter])
			}
			if sub == nil {
				model[filter] = &subscription[*client]{group: &subscribers[*client]{filter: filter}}
				x.add(model[filter])
			} else {
				x.remove(sub)
				delete(model, filter)
			}
			if int(x.count) != len(model) || len(x.slots) > 4*minSlots*max(len(model), 30) {
				t.Fatalf("%d in %d slots, want %d", x.count, len(x.slots), len(model))
			}
		}
	})
}
