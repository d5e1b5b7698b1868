//test:package slow

package timekeeper

import (
	"fmt"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	hour = 3_600_000
	day  = 24 * hour
	noon = 1_800_000_000_000
)

// readings returns those of nodes whose wall clocks are ahead of noon by these times.
func readings(ahead ...int64) (list []*reading) {
	for i, ms := range ahead {
		list = append(list, &reading{Node: fmt.Sprint("n", i), WallMs: uint64(noon + ms)})
	}
	return list
}

func TestDowntimeByWallClocks(t *testing.T) {
	const unknown = -1
	for _, tc := range []struct {
		name      string
		wall      uint64
		then, now []*reading
		want      int64
	}{
		{"all agree", noon, readings(0, 0, 0), readings(hour+900, hour, hour+4000), hour},
		{"one is down", noon, readings(0, 0, 0), readings(hour, hour), hour},
		{"two are down", noon, readings(0, 0, 0), readings(hour), unknown},
		{"one is set forward", noon, readings(0, 0, 0), readings(day, hour, hour), hour},
		{"two are set forward", noon, readings(0, 0, 0), readings(day, day, hour), hour},
		{"one is set forward and one is down", noon, readings(0, 0, 0), readings(day, hour), unknown},
		{"two were behind", never, readings(0, -day, -day), readings(hour, hour, hour), hour},
		{"one has lost its time", noon, readings(0, 0, 0), readings(-noon+1, hour, hour), hour},
		{"two have lost their time", noon, readings(0, 0, 0), readings(-noon+1, -noon+1, hour), unknown},
		{"all differ", noon, readings(0, 0, 0), readings(hour, 2*hour, 3*hour), unknown},
		{"always wrong by the same", never, readings(0, day, -day), readings(hour, day+hour, hour-day), hour},
		{"an anchor of an older release", noon, nil, readings(hour, hour, day), hour},
		{"nobody agreed, and nothing else is known", never, nil, readings(hour, hour, hour), unknown},
	} {
		passed, ok := byWall(&shoalpb.Tick{WallMs: tc.wall, Readings: tc.then}, tc.now, 3)
		if ok != (tc.want != unknown) || ok && int64(passed) != tc.want {
			t.Errorf("%s: %d ms, known %t; want %d", tc.name, passed, ok, tc.want)
		}
	}
}

func TestDowntimeByUptime(t *testing.T) {
	anchor := &shoalpb.Tick{Readings: []*reading{{Node: "a", Machine: 1, UptimeMs: hour}, {Node: "b", Machine: 2, UptimeMs: day}, {Node: "c", UptimeMs: 1}}}
	for _, tc := range []struct {
		name string
		now  []*reading
		want uint64 // 0: not known
	}{
		{"the least of two", []*reading{{Node: "a", Machine: 1, UptimeMs: hour + 700}, {Node: "b", Machine: 2, UptimeMs: day + 500}}, 500},
		{"a machine has restarted", []*reading{{Node: "a", Machine: 3, UptimeMs: day}}, 0},
		{"a copy of another node's virtual machine", []*reading{{Node: "b", Machine: 1, UptimeMs: 2 * day}}, 0},
		{"a virtual machine from a snapshot", []*reading{{Node: "b", Machine: 2, UptimeMs: hour}}, 0},
		{"no boot id", []*reading{{Node: "c", UptimeMs: day}, {Node: "d", UptimeMs: day}}, 0},
	} {
		if passed, ok := byUptime(anchor, tc.now); passed != tc.want || ok != (tc.want > 0) {
			t.Errorf("%s: %d ms, known %t; want %d", tc.name, passed, ok, tc.want)
		}
	}
}

func TestAnchorFits(t *testing.T) {
	anchor := &shoalpb.Tick{WallMs: noon, ClockMs: 50, Readings: []*reading{{Node: "a", Machine: 1, UptimeMs: 7000, WallMs: noon}}}
	for _, tc := range []struct {
		name string
		now  *reading
		fits bool
	}{
		{"an hour later", &reading{Node: "a", Machine: 1, UptimeMs: hour + 7300, WallMs: noon + hour - 300}, true},
		{"set forward", &reading{Node: "a", Machine: 1, UptimeMs: hour + 7000, WallMs: noon + hour + 1001}, false},
		{"set back", &reading{Node: "a", Machine: 1, UptimeMs: hour + 7000, WallMs: noon}, false},
		{"the group has lost time", &reading{Node: "a", Machine: 1, UptimeMs: day, WallMs: noon + hour}, false},
		{"the machine has restarted", &reading{Node: "a", Machine: 2, UptimeMs: hour + 7000, WallMs: noon + hour}, false},
		{"another voter", &reading{Node: "b", WallMs: noon + hour}, false},
	} {
		if got := fits(anchor, 50+hour, tc.now); got != tc.fits {
			t.Errorf("%s: fits %t", tc.name, got)
		}
	}
}

// TestClockIsSetBack: the anchor keeps the former time until the clock is set forward again, or for a day.
func TestClockIsSetBack(t *testing.T) {
	anchor := &shoalpb.Tick{Readings: readings(0)}
	for _, step := range []struct{ clock, wrong, want int64 }{
		{hour, -2000, 0},
		{2 * hour, -2000 - 3*day, 3 * day},
		{3 * hour, -2000 - 2*day, 2 * day},
		{day + hour, -2000 - 2*day, 2 * day},
		{day + 2*hour, -2000 - 2*day, 0},
		{2 * day, -2000 - 3*day, day},
		{2*day + hour, 0, 0},
	} {
		now := readings(step.clock + step.wrong)
		if was := int64(anchor.Readings[0].SetBackMs); was != step.want && fits(anchor, uint64(step.clock), now[0]) {
			t.Errorf("after %d h the anchor is not replaced", step.clock/hour)
		}
		if noteSetBack(anchor, uint64(step.clock), now[0]); int64(now[0].SetBackMs) != step.want {
			t.Errorf("after %d h the clock was set back by %d ms, want %d", step.clock/hour, now[0].SetBackMs, step.want)
		}
		anchor = &shoalpb.Tick{ClockMs: uint64(step.clock), Readings: now}
	}
}

// TestLastLeaderReadsOnlyItself: nodes stop one after the other, and the last leader replaces the anchor a minute after
// the one before. All machines restart an hour later.
func TestLastLeaderReadsOnlyItself(t *testing.T) {
	const minute, unknown = 60_000, -1
	k := &Keeper{}
	for _, tc := range []struct {
		name    string
		clockMs uint64 // the group's
		own     int64  // the leader's wall clock
		want    int64
	}{
		{"nothing else has happened", minute, minute, hour},
		{"the group's clock has lost 3 s", minute - 3000, minute, hour},
		{"the minute was a downtime that did not count", 0, minute, unknown},
		{"its wall clock was set back", minute, -day, unknown},
	} {
		last := &shoalpb.Tick{WallMs: noon, Readings: readings(0, 4000, -day)}
		anchor := k.anchor(last, survey{clockMs: tc.clockMs, readings: readings(tc.own), voters: 3}).Tick
		others := readings(0, minute+hour+4000, minute+hour-day)[1:]
		passed, ok := byWall(anchor, others, 3)
		if ok != (tc.want != unknown) || ok && int64(passed) != tc.want {
			t.Errorf("%s: %d ms, known %t; want %d", tc.name, passed, ok, tc.want)
		}
	}
}
