package operate

import (
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// localIntervals are intervals on the clocks of a zone. So a day or a shift in which these change is an hour shorter or longer.
// Nodes know only intervals of UTC, so the command asks for shorter ones and joins them.
type localIntervals struct {
	length time.Duration
	zone   *time.Location
	// phase is how long after a multiple of length since 1970 an interval begins, on the clocks.
	phase time.Duration
}

// newLocalIntervals returns intervals of which one begins at start, in its zone.
func newLocalIntervals(length time.Duration, start time.Time) localIntervals {
	return localIntervals{length, start.Location(), modulo(onClocks(start), length)}
}

// parseAlignment returns a time at which an interval begins. A time of day is that of a fixed Monday, so that intervals of
// several days do not depend on today.
func parseAlignment(text string, now time.Time) (time.Time, error) {
	if text = value.Trim(text); text == "" {
		return time.Unix(0, 0).UTC(), nil
	}
	if zone := os.Getenv("TZ"); now.Location().String() == "UTC" && !namesUTC.MatchString(zone) { // Go falls back silently
		return now, fmt.Errorf("TZ is %s, which names no time zone: want one such as America/Chicago", value.Quoted(zone))
	}
	start, isClock, err := times.Parse(text, now)
	if _, notAge := times.Duration(text); notAge == nil {
		err = times.ErrForm
	}
	if err != nil {
		return now, value.Want(err, "a time of day such as 06:00, or a day with a time such as 2026-12-21 06:00")
	}
	if isClock {
		start = times.On(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC), start, start.Location())
	}
	return start, nil
}

var namesUTC = regexp.MustCompile(`^:?((UTC|GMT)[+-]?0*)?$`)

func offsetOf(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}

// onClocks returns what the clocks of t's zone show, as a time since 1970.
func onClocks(t time.Time) time.Duration { return time.Duration(t.UnixNano()) + offsetOf(t) }

func modulo(a, b time.Duration) time.Duration { return (a%b + b) % b }

// startOf returns the beginning of the interval that has t.
func (l localIntervals) startOf(t time.Time) time.Time {
	t = t.In(l.zone)
	passed := modulo(onClocks(t)-l.phase, l.length)
	if start := t.Add(-passed); l.length <= time.Hour && offsetOf(start) == offsetOf(t) { // an hour that repeats counts twice
		return start.UTC()
	}
	clocks := time.Unix(0, int64(onClocks(t)-passed)).UTC()
	return times.On(clocks, clocks, l.zone).UTC()
}

// part returns the longest interval of UTC that never crosses a border of these, from since to until.
func (l localIntervals) part(since, until time.Time) time.Duration {
	part := l.length
	divide := func(d time.Duration) {
		for d = modulo(d, part); d != 0; {
			part, d = d, part%d
		}
	}
	for t := since.In(l.zone); ; {
		divide(l.phase - offsetOf(t))
		if _, t = t.ZoneBounds(); t.IsZero() || t.After(until) {
			return part
		}
		divide(time.Duration(t.UnixNano()))
	}
}
