package raftgroup

import (
	"testing"
	"time"
)

// TestClockEstimates: a replica's estimate is the best of what it heard.
func TestClockEstimates(t *testing.T) {
	var now time.Duration
	c := NewClock(func() time.Duration { return now })
	c.lastIndexAtOpen = 10
	want := func(what string, ms uint64, live bool) {
		t.Helper()
		if got := c.Now(); got != ms || c.IsLive() != live {
			t.Errorf("%s: %d, live %v; want %d, %v", what, got, c.IsLive(), ms, live)
		}
	}
	now = 5 * time.Second
	want("nothing known", 0, false)
	c.Heard(10, 1000)
	now += 500 * time.Millisecond
	want("from its own log", 1500, false)
	c.Heard(11, 2000)
	now += time.Second
	want("an entry that is ahead", 3000, true)
	// Cut off for an hour, it hears what was said long ago.
	now += time.Hour
	c.Heard(12, 3500)
	want("old entries", 3000+3600_000-720-1, true)
	c.Heard(13, 3600_000+4000)
	want("the last one", 3600_000+4000, true)
	// A leader that is slower by less than the drift is followed.
	for i := range uint64(1000) {
		now += time.Second
		c.Heard(14+i, 3600_000+4000+(i+1)*1000-(i+1)/10)
	}
	want("a slower leader", 3600_000+4000+1000_000-100, true)
	c.Raise(5)
	want("raise never lowers", 3600_000+4000+1000_000-100, true)
}
