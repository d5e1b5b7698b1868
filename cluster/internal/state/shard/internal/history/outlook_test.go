package history

import (
	"fmt"
	"strings"
	"testing"
)

// TestTallyFindsTheLargestSource: among many others, and never with more than its share.
func TestTallyFindsTheLargestSource(t *testing.T) {
	var x tally
	long := strings.Repeat("x", 1000)
	for i := range 10_000 {
		x.add(fmt.Sprint("device-", i%500), 100)
	}
	if s := x.largest(); s != nil {
		t.Fatalf("among equals it names %v", s)
	}
	for i := range 10_000 {
		x.add(fmt.Sprint("device-", i%500), 100)
		x.add(long, 200)
	}
	if s := x.largest(); string(s.GetName()) != long[:maxSourceBytes] || s.Percent < 43 || s.Percent > 50 {
		t.Fatalf("it names %v, want half of all bytes", s)
	}
	x.halve(20)
	if x.add("next", 100); string(x.largest().GetName()) != "next" {
		t.Errorf("after a long time it names %v", x.largest())
	}
}
