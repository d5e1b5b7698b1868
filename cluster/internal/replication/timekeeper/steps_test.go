package timekeeper

import (
	"context"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

type disk map[string][]byte

func (d disk) Get(key []byte) ([]byte, error) { return d[string(key)], nil }

func (d disk) Set(key, value []byte) error {
	d[string(key)] = value
	return nil
}

func TestSteps(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	d := disk{}
	var s *Steps
	for _, tc := range []struct {
		name                   string
		start                  bool // of a process
		machine, uptime, ahead int64
		forward, back          uint64
	}{
		{"the first start", true, 1, hour, -day, 0, 0},
		{"too small a step", false, 1, 2 * hour, -day + 600, 0, 0},
		{"small steps add up", false, 1, 3 * hour, -day + 1200, 1200, 0},
		{"corrected", false, 1, 4 * hour, 0, day, 0},
		{"set back", false, 1, 5 * hour, -2 * hour, day, 2 * hour},
		{"set forward between two processes", true, 1, 6 * hour, -hour, day + hour, hour},
		{"a day after it was set back", false, 1, day + 5*hour, -hour, day + hour, 0},
		{"the machine was off", true, 2, 2 * day, 9 * day, day + hour, 0},
		{"a virtual machine from a snapshot", true, 2, hour, 20 * day, day + hour, 0},
		{"no boot id", true, 0, 2 * hour, 21 * day, day + hour, 0},
		{"no boot id, and another process", true, 0, 3 * hour, 22 * day, day + hour, 0},
		{"no boot id, and the same process", false, 0, 4 * hour, 23 * day, 2*day + hour, 0},
	} {
		if tc.start {
			var err error
			if s, err = OpenSteps(d); err != nil {
				t.Fatal(err)
			}
		}
		var r *reading
		s.Run(ended, func() {
			r = s.Read(func() *reading {
				return &reading{Machine: uint64(tc.machine), UptimeMs: uint64(tc.uptime), WallMs: uint64(noon + tc.uptime + tc.ahead)}
			})
		})
		if r.SetForwardMs != tc.forward || r.SetBackMs != tc.back {
			t.Errorf("%s: %d ms forward and %d ms back, want %d and %d", tc.name, r.SetForwardMs, r.SetBackMs, tc.forward, tc.back)
		}
	}
}

// TestStepsAreNoDowntime: the wall clocks have advanced by a day and an hour since the anchor.
func TestStepsAreNoDowntime(t *testing.T) {
	for _, tc := range []struct {
		name      string
		back      uint64 // in the anchor
		then, now [3]uint64
		want      uint64
	}{
		{"all have seen a step", 0, [3]uint64{}, [3]uint64{day, day, day}, hour},
		{"one has seen it", 0, [3]uint64{}, [3]uint64{0, day, 0}, hour},
		{"the anchor knows it", 0, [3]uint64{day, day, day}, [3]uint64{day, day, day}, day + hour},
		{"it undoes a step back", day, [3]uint64{}, [3]uint64{day, day, day}, hour},
		{"a reboot has undone some of it", 0, [3]uint64{}, [3]uint64{3 * day, 0, 0}, 0},
		{"on a new disk", 0, [3]uint64{9 * day, 0, 0}, [3]uint64{day, 0, 0}, hour},
	} {
		then, now := readings(0, 0, 0), readings(day+hour, day+hour, day+hour)
		for i := range then {
			then[i].SetBackMs, then[i].SetForwardMs, now[i].SetForwardMs = tc.back, tc.then[i], tc.now[i]
		}
		if passed, ok := byWall(&shoalpb.Tick{WallMs: noon, Readings: then}, now, 3); !ok || passed != tc.want {
			t.Errorf("%s: %d ms, known %t; want %d", tc.name, passed, ok, tc.want)
		}
	}
}
