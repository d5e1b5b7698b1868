package timekeeper

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// withNTP marks the first count readings as synchronised.
func withNTP(count int, list []*reading) []*reading {
	for _, r := range list[:count] {
		r.Synchronised = true
	}
	return list
}

func TestWhatCountsOfADowntime(t *testing.T) {
	const week = 7 * day
	for _, tc := range []struct {
		name          string
		then, now     []*reading
		clockMs       uint64 // since the anchor
		counted, rest uint64
	}{
		{"synchronised", withNTP(3, readings(0, 0, 0)), withNTP(3, readings(week, week, week)), 0, week - margin, 0},
		{"not yet", withNTP(3, readings(0, 0, 0)), readings(week, week, week), 0, hour, week - hour - margin},
		{"not before, or an anchor of 0.5.0", readings(0, 0, 0), withNTP(3, readings(week, week, week)), 0, hour, week - hour - margin},
		{"an anchor without readings", nil, withNTP(3, readings(week, week, week)), 0, hour, week - hour - margin},
		{"a minority", withNTP(3, readings(0, 0, 0)), withNTP(1, readings(week, week, week)), 0, hour, week - hour - margin},
		{"a majority, and a clock that stood", withNTP(2, readings(0, 0, 0)), withNTP(2, readings(week, week, 0)), 0, week - margin, 0},
		{"synchronised clocks that differ", withNTP(3, readings(0, 0, 0)), withNTP(3, readings(day, 2*day, week)), 0, 0, 0},
		{"short, without NTP", readings(0, 0, 0), readings(hour/2, hour/2, hour/2), 0, hour/2 - margin, 0},
		{"the hour begins at the last entry", readings(0, 0, 0), readings(week, week, week), week - hour, hour - margin, 0},
		{"the group's clock is further", readings(0, 0, 0), readings(hour, hour, hour), day, 0, 0},
	} {
		anchor := &shoalpb.Tick{WallMs: noon, ClockMs: 500, Readings: tc.then}
		if counted, rest := measure(anchor, tc.now, 3).split(anchor, 500+tc.clockMs); counted != tc.counted || rest != tc.rest {
			t.Errorf("%s: %d ms count and %d do not, want %d and %d", tc.name, counted, rest, tc.counted, tc.rest)
		}
	}
}

// TestWrongClocksCostAnHourAtMost: whatever unsynchronised clocks show before and after a reboot, and whoever answers,
// at most an hour more counts than has passed. If a majority is synchronised at both times, all of it counts.
func TestWrongClocksCostAnHourAtMost(t *testing.T) {
	wrongBy := rapid.SampledFrom([]int64{0, 0, 0, 3000, hour, 30 * day, 30 * day, -400 * day})
	rapid.Check(t, func(t *rapid.T) {
		voters, down := rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "voters"), rapid.Int64Range(0, 60*day).Draw(t, "down")
		read := func(node int, at int64) *reading {
			wrong := wrongBy.Draw(t, "wrong")
			return &reading{Node: fmt.Sprint("n", node), WallMs: uint64(noon + at + wrong), Synchronised: wrong == 0 && rapid.IntRange(0, 3).Draw(t, "NTP") < 3}
		}
		var then, now []*reading
		witnesses := 0
		for node := range voters {
			then = append(then, read(node, 0))
			if node > 0 && rapid.IntRange(0, 4).Draw(t, "absent") == 4 {
				continue
			}
			if now = append(now, read(node, down)); then[node].Synchronised && now[len(now)-1].Synchronised {
				witnesses++
			}
		}
		anchor := &shoalpb.Tick{WallMs: agreedWall(then, voters, 0), Readings: then}
		counted, _ := measure(anchor, now, voters).split(anchor, 0)
		if witnesses > voters/2 && int64(counted) != max(down-margin, 0) || witnesses <= voters/2 && counted > hour {
			t.Fatalf("%d ms count, with %d synchronised clocks", counted, witnesses)
		}
	})
}

// TestAnchorNotesSynchronisation: an anchor from before NTP is replaced.
func TestAnchorNotesSynchronisation(t *testing.T) {
	anchor, now := &shoalpb.Tick{WallMs: noon, Readings: readings(0)}, survey{readings: withNTP(1, readings(0))}
	if new(Keeper).fits(anchor, now) {
		t.Error("the anchor fits")
	}
}

// TestLastLeaderKeepsSynchronisation: nodes that stop one after the other can confirm the downtime afterwards.
func TestLastLeaderKeepsSynchronisation(t *testing.T) {
	k := &Keeper{}
	last := &shoalpb.Tick{WallMs: noon, Readings: withNTP(3, readings(0, 0, 0))}
	anchor := k.anchor(last, survey{readings: withNTP(1, readings(0)), voters: 3}).Tick
	if m := measure(anchor, withNTP(3, readings(day, day, day)), 3); m != (measurement{day, confirmed}) {
		t.Errorf("it measures %+v", m)
	}
}
