//test:package serial

package flowcontrol

import (
	"testing"
	"time"
)

func TestLag(t *testing.T) {
	type sample struct {
		after          time.Duration
		waiting        int
		waits, starved bool
	}
	const tick = 20 * time.Millisecond
	for name, c := range map[string]struct {
		came, room int
		samples    []sample
	}{
		"the broker falls behind, and catches up": {room: 1e6, samples: []sample{
			{tick, 1000, true, false}, {tick, 1001, true, true}, {tick, 501, true, true}, {tick, 500, true, false}, {tick, 900, true, false},
		}},
		"a short queue": {room: 90, samples: []sample{{tick, 30, true, false}, {tick, 31, true, true}}},
		"a slow client": {room: 1e6, samples: []sample{{tick, 5000, false, false}, {time.Minute, 500_000, false, false}}},
		"what a slow client has let grow is old": {room: 1e6, samples: []sample{
			{tick, 5000, false, false}, {slowClientAfter, 9000, false, false}, {tick, 10_000, true, false}, {tick, 10_001, true, true},
		}},
		"short stalls do not add up": {room: 1e6, samples: []sample{
			{tick, 900, true, false}, {slowClientAfter / 2, 5000, false, false}, {tick, 5000, true, true},
		}},
		"an old backlog shrinks, and grows again": {came: 50_000, room: 1e6, samples: []sample{
			{tick, 50_500, true, false}, {tick, 40_000, true, false}, {tick, 41_000, true, false}, {tick, 41_001, true, true},
		}},
	} {
		var l Lag
		now := time.Hour
		if c.came > 0 {
			l.Begin(c.came, now)
		}
		for i, s := range c.samples {
			now += s.after
			if got := l.IsStarved(Backlog{Waiting: s.waiting, Room: c.room, Burst: 1000}, s.waits, now); got != s.starved {
				t.Errorf("%s: sample %d: starved is %t", name, i, got)
			}
		}
	}
}
