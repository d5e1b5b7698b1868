package memory

import "testing"

// TestQuiet: memory is given back once after each burst, and never because of a steady low load.
func TestQuiet(t *testing.T) {
	const mib = 1 << 20
	for _, test := range []struct {
		name  string
		live  uint64
		grown []uint64 // between two looks
		want  string   // . for each look, F where memory is given back
	}{
		{"idle", 4 * mib, []uint64{1000, 1000, 1000}, "..."},
		{"burst", 4 * mib, []uint64{9 * mib, 9 * mib, 1000, 1000}, "..F."},
		{"slow burst", 16 * mib, []uint64{3 * mib, 3 * mib, 3 * mib, 1000, 1000}, "...F."},
		{"two bursts", 4 * mib, []uint64{9 * mib, 1000, 9 * mib, 1000}, ".F.F"},
		{"small burst", 4 * mib, []uint64{7 * mib, 1000, 1000}, "..."},
		{"small part of the heap", 4096 * mib, []uint64{100 * mib, 1000}, ".."},
		{"steady low load", 1024 * mib, []uint64{16 * mib, 16 * mib, 16 * mib, 16 * mib, 16 * mib, 16 * mib}, "......"},
	} {
		q, allocated, got := burstDetector{}, uint64(0), ""
		for _, grown := range test.grown {
			allocated += grown
			if q.shouldRelease(allocated, test.live) {
				got += "F"
			} else {
				got += "."
			}
		}
		if got != test.want {
			t.Errorf("%s: %s, want %s", test.name, got, test.want)
		}
	}
}
