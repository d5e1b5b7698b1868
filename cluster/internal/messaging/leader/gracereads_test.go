package leader

import (
	"fmt"
	"testing"
)

// TestReadsInGraces: a process learns what was read since its fence, or that some of it is forgotten.
func TestReadsInGraces(t *testing.T) {
	var r Registers
	r.graceReads.add(3, []string{"first"})
	r.graceReads.add(5, []string{"second"})
	for fence, want := range map[uint64]string{3: "false [second]", 4: "true [second]", 5: "true [second]", 6: "true []"} {
		if names := r.ReadSince(fence); fmt.Sprint(names.Complete, names.Retained) != want {
			t.Errorf("since fence %d: %v, want %s", fence, names, want)
		}
	}
}
