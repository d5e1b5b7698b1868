package task

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestEveryKeepsTheBeat: loops that begin at different times work at the same moments.
func TestEveryKeepsTheBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const beat = 100 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, late := range []time.Duration{0, beat / 4, beat / 2} {
			time.Sleep(late)
			go func() {
				first, calls := true, 0
				Every(ctx, beat, func() {
					if since := SinceBeat(beat); since != 0 && !first {
						t.Errorf("called %v after the beat", since)
					}
					first, calls = false, calls+1
				})
				if calls < 9 || calls > 11 {
					t.Errorf("called %d times in a second", calls)
				}
			}()
		}
		<-ctx.Done()
	})
}

// TestBeat: a timer that was a little too fast does not bring the same beat twice.
func TestBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const beat = 80 * time.Millisecond
		time.Sleep(Beat(beat))
		for _, tc := range []struct{ since, want time.Duration }{{0, 80}, {30, 50}, {70, 10}, {71, 89}, {79, 81}} {
			time.Sleep(tc.since * time.Millisecond)
			if got := Beat(beat); got != tc.want*time.Millisecond {
				t.Errorf("%d ms after a beat: %v, want %d ms", tc.since, got, tc.want)
			}
			time.Sleep((80 - tc.since) * time.Millisecond)
		}
	})
}

// TestSlowBeatsAreOnTheGrid: work that is less frequent never wakes a process by itself.
func TestSlowBeatsAreOnTheGrid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, d := range []time.Duration{Grid, 200 * time.Millisecond, time.Second, 5 * time.Second} {
			for range 3 {
				time.Sleep(Beat(d))
				if off, next := SinceBeat(Grid), Beat(d); off != 0 || (next-d).Abs() > Grid/2 {
					t.Errorf("a beat of %v is %v after one of the grid, and %v before the next", d, off, next)
				}
			}
		}
	})
}
