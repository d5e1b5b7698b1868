package raftgroup

import (
	"testing"
	"time"
)

// TestRecentMinimum: a short sample counts at once, and is forgotten after two periods.
func TestRecentMinimum(t *testing.T) {
	var m recentMinimum
	for i, step := range []struct {
		sample time.Duration
		times  int
		want   time.Duration
	}{{5, 1, 5}, {3, 1, 3}, {9, recentSamples, 3}, {9, recentSamples, 9}, {4, 1, 4}} {
		for range step.times {
			m.add(step.sample)
		}
		if got := m.load(); got != step.want {
			t.Fatalf("step %d: %d, want %d", i, got, step.want)
		}
	}
}
