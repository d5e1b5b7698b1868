//test:package slow

package relay

import (
	"testing"
	"time"
)

func TestShortestRoundTrip(t *testing.T) {
	const ms = time.Millisecond
	var s shortest
	var now time.Duration
	for _, step := range []struct {
		why        string
		seconds    int
		took, want time.Duration
	}{
		{"the first ones may be slow", minRoundTrips - 1, 90 * ms, 0},
		{"one prompt answer counts", 1, 2 * ms, 2 * ms},
		{"a busy minute changes nothing", 60, 50 * ms, 2 * ms},
		{"a longer way shows after two", 60, 30 * ms, 30 * ms},
		{"the node is away", 3600, 0, 30 * ms},
		{"it is slow when it starts", 5, 900 * ms, 30 * ms},
	} {
		for range step.seconds {
			if now += time.Second; step.took > 0 {
				s.add(now, step.took)
			}
		}
		if got := s.value(); got != step.want {
			t.Errorf("%s: %v, want %v", step.why, got, step.want)
		}
	}
}
