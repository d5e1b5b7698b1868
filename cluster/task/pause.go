package task

import (
	"context"
	"time"
)

// Pause returns after d, or when ctx ends.
func Pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// Every calls f at once and then on every Beat of d, until ctx ends.
func Every(ctx context.Context, d time.Duration, f func()) {
	t := time.NewTimer(Beat(d))
	defer t.Stop()
	for {
		f()
		select {
		case <-t.C:
			t.Reset(Beat(d))
		case <-ctx.Done():
			return
		}
	}
}

// NextBeat returns a channel that gets a value on the next Beat of d.
func NextBeat(d time.Duration) <-chan time.Time { return time.After(Beat(d)) }

// Grid is the interval of the most frequent periodic work, the renewal of a lease by default.
const Grid = 150 * time.Millisecond

// OnGrid returns the multiple of Grid that is nearest to d, or d itself if it is shorter than Grid.
func OnGrid(d time.Duration) time.Duration {
	if d < Grid {
		return d
	}
	return d.Round(Grid)
}

// Beat returns the time until the next beat of d. Beats are the multiples of OnGrid(d) on the wall clock.
// Periodic work that is timed with them happens together, in all goroutines and on all nodes.
// Between beats an idle process sleeps: waking it costs more than most of this work. A clock that
// is wrong or jumps changes only one interval, and never makes it longer than 9/8 of the usual one.
func Beat(d time.Duration) time.Duration {
	d = OnGrid(d)
	left := d - SinceBeat(d)
	if left < d/8 { // the caller's timer fired a little before the beat
		left += d
	}
	return left
}

// SinceBeat returns the time since the last beat of d.
func SinceBeat(d time.Duration) time.Duration {
	return time.Duration(time.Now().UnixNano() % int64(OnGrid(d)))
}
