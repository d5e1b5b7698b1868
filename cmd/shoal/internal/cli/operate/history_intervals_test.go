package operate

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
)

// TestLocalIntervals counts the minutes of each interval, through the parts that a node would answer with.
func TestLocalIntervals(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		zone, start, since string
		length, span       time.Duration
		want               string
	}{
		{"America/Chicago", "00:00", "2026-12-20", day, 2 * day, "20 00:00=24h0m0s 21 00:00=24h0m0s"},
		{"America/Chicago", "00:00", "2026-10-31", day, 49 * time.Hour, "31 00:00=24h0m0s 1 00:00=25h0m0s"},
		{"America/Chicago", "06:00", "2026-03-07 14:00", 8 * time.Hour, 23 * time.Hour, "7 14:00=8h0m0s 7 22:00=7h0m0s 8 06:00=8h0m0s"},
		{"America/Chicago", "01:00", "2026-10-31 17:00", 8 * time.Hour, 17 * time.Hour, "31 17:00=8h0m0s 1 01:00=9h0m0s"},
		{"America/Chicago", "00:00", "2026-11-01", time.Hour, 4 * time.Hour, "1 00:00=1h0m0s 1 01:00=1h0m0s 1 01:00=1h0m0s 1 02:00=1h0m0s"},
		{"America/Chicago", "", "2026-12-20 18:00", day, day, "20 18:00=24h0m0s"},
		{"America/Chicago", "", "2026-12-23 18:00", 7 * day, day, "23 18:00=24h0m0s"},
		{"America/Chicago", "2026-12-23 06:00", "2026-12-23", 7 * day, day, "16 06:00=6h0m0s 23 06:00=18h0m0s"},
		{"America/Chicago", "00:00Z", "2026-12-20 18:00", day, day, "20 18:00=24h0m0s"},
		{"America/Santiago", "00:00", "2026-09-05", day, 47 * time.Hour, "5 00:00=24h0m0s 6 01:00=23h0m0s"},
		{"Asia/Kathmandu", "00:00", "2026-12-20", time.Hour, 2 * time.Hour, "20 00:00=1h0m0s 20 01:00=1h0m0s"},
		{"Europe/Berlin", "00:00", "2026-12-20", 7 * day, 2 * day, "14 00:00=24h0m0s 21 00:00=24h0m0s"},
	} {
		zone, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		now := time.Date(2026, 12, 24, 12, 0, 0, 0, zone)
		since, _, _ := times.Parse(c.since, now)
		start, err := parseAlignment(c.start, now)
		if err != nil {
			t.Fatal(err)
		}
		l := newLocalIntervals(c.length, start)
		part := l.part(since, since.Add(c.span))
		var starts []time.Time
		sums := map[time.Time]time.Duration{}
		for at := since; at.Before(since.Add(c.span)); at = at.Add(time.Minute) {
			s := l.startOf(at.Add(-time.Duration(at.UnixNano()) % part))
			if sums[s] += time.Minute; sums[s] == time.Minute {
				starts = append(starts, s)
			}
		}
		var got []string
		for _, s := range starts {
			got = append(got, fmt.Sprintf("%s=%v", s.In(zone).Format("2 15:04"), sums[s]))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// TestWrongAlignment: each of these would give other shifts than were meant.
func TestWrongAlignment(t *testing.T) {
	for _, c := range []struct{ zone, text, want string }{
		{"UTC0", "6h", "a time of day"}, {"", "6", "a time of day"}, {"America/Chicgo", "06:00", "names no time zone"},
	} {
		t.Setenv("TZ", c.zone)
		if _, err := parseAlignment(c.text, time.Now().UTC()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestChangingItemsAreFound: within an interval, and between the intervals of one topic.
func TestChangingItemsAreFound(t *testing.T) {
	all := []histories.Interval{{Topic: "a", Item: "l[x].v"}, {Topic: "b", Item: "l[y].v"}, {Topic: "b", Item: "l[x].v"}, {Topic: "c", Mixed: true}}
	if firstMixed(all[:2]) != nil || firstMixed(all) != &all[2] || firstMixed(all[2:]) != &all[3] {
		t.Errorf("%v, %v, %v", firstMixed(all[:2]), firstMixed(all), firstMixed(all[2:]))
	}
}
