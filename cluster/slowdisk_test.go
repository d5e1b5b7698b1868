package cluster

import (
	"testing"
	"time"
)

func TestUsualCommit(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		commits    []time.Duration
		idle, want time.Duration
	}{
		"fast":          {[]time.Duration{ms, 2 * ms, ms}, 0, 0},
		"two pauses":    {[]time.Duration{ms, time.Second, time.Second}, 0, 0},
		"just started":  {[]time.Duration{time.Second}, 0, 0},
		"slow":          {[]time.Duration{ms, 400 * ms, 300 * ms, 500 * ms}, 0, 300 * ms},
		"fast again":    {[]time.Duration{400 * ms, 300 * ms, 500 * ms, ms}, 0, 0},
		"slow long ago": {[]time.Duration{400 * ms, 300 * ms, 500 * ms}, commitMaxAge, 0},
	} {
		var c commitTimes
		for _, took := range test.commits {
			c.add(time.Hour, took)
		}
		if got := c.usual(time.Hour + test.idle); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestDiskRank(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		own    time.Duration
		others []time.Duration
		want   bool
	}{
		"one of three":            {300 * ms, []time.Duration{0, 50 * ms}, true},
		"two of five":             {300 * ms, []time.Duration{0, 0, 0, 300 * ms}, true},
		"two of three":            {300 * ms, []time.Duration{0, 300 * ms}, false},
		"all are slow":            {300 * ms, []time.Duration{100 * ms, 200 * ms}, false},
		"one of two":              {300 * ms, []time.Duration{0}, false},
		"alone":                   {300 * ms, nil, false},
		"slower, but fast enough": {50 * ms, []time.Duration{0, 0}, false},
	} {
		var r diskRank
		if r.update(time.Hour, test.own, test.others) {
			t.Errorf("%s: slower before the others could report", name)
		}
		now := time.Hour + slowerTime
		if got := r.update(now, test.own, test.others); got != test.want {
			t.Errorf("%s: slower is %v", name, got)
		}
		if got := r.update(now+leadershipCooldown-1, 0, nil); got != test.want {
			t.Errorf("%s: just after the disk is fast again, slower is %v", name, got)
		}
		if r.update(now+leadershipCooldown, 0, nil) {
			t.Errorf("%s: it stays slower", name)
		}
	}
}
