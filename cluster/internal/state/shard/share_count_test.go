package shard

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestCountSharesInSteps: a step may end within a queue, and each message still counts once.
func TestCountSharesInSteps(t *testing.T) {
	const queued = 100
	f := newFixture(t, New(testConfig()))
	for i := range sessionScan - 2 {
		f.do(&shoalpb.Command{Open: &shoalpb.Open{Client: fmt.Sprintf("c%05d", i), ExpiryS: 60}})
	}
	conn := f.open("last")
	f.subscribe("last", conn, group, 1)
	f.subscribe("last", conn, "a", 1)
	for range queued {
		f.pick(&shoalpb.Pick{Share: group})
		f.append("a", 1)
	}
	var steps []int
	oldest := uint64(0)
	for place, more := (CountPlace{}), true; more; {
		steps = append(steps, 0)
		place, more = f.m.CountShares(place, f.m.Clock()+5000, func(share string, messages int, ageMs uint64, _ bool) {
			if steps[len(steps)-1], oldest = steps[len(steps)-1]+messages, max(oldest, ageMs); share != group {
				t.Errorf("%d messages of %q", messages, share)
			}
		})
	}
	if len(steps) != 2 || steps[0] == 0 || steps[0]+steps[1] != queued || oldest < 5000 {
		t.Errorf("the steps count %v, and the oldest has %d ms", steps, oldest)
	}
}
