package operate

import (
	"fmt"
	"os"
	"sort"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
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
	if err := checkLocalZone(now); err != nil {
		return now, err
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

// checkLocalZone returns an error if TZ is wrong, because Go then falls back to UTC silently.
func checkLocalZone(now time.Time) error {
	if zone := os.Getenv("TZ"); now.Location().String() == "UTC" && !namesUTC.MatchString(zone) {
		return fmt.Errorf("TZ is %s, which names no time zone: want one such as America/Chicago", value.Quoted(zone))
	}
	return nil
}

var namesUTC = lazyregexp.New(`^:?((UTC|GMT)[+-]?0*)?$`)

func offsetOf(t time.Time) time.Duration {
	_, seconds := t.Zone()
	return time.Duration(seconds) * time.Second
}

// onClocks returns what the clocks of t's zone show, as a time since 1970.
func onClocks(t time.Time) time.Duration { return time.Duration(t.UnixNano()) + offsetOf(t) }

func modulo(a, b time.Duration) time.Duration { return (a%b + b) % b }

// startOf returns the beginning of the interval that has t. An interval begins when the clocks reach or skip its time.
// If that time repeats, only intervals of up to an hour begin again.
func (l localIntervals) startOf(t time.Time) time.Time {
	t = t.In(l.zone)
	passed := modulo(onClocks(t)-l.phase, l.length)
	border := onClocks(t) - passed
	if start := t.Add(-passed); l.length <= time.Hour && offsetOf(start) == offsetOf(t) {
		return start.UTC()
	}
	if change, ok := changeOfClocks(t.Add(-changeWindow), t); ok && border <= onClocks(change.Add(-1)) {
		return l.startOf(change.Add(-1)) // none has begun since the change
	}
	return l.firstReaching(border).UTC()
}

// firstReaching returns the first moment at which the clocks show a time since 1970, or a later one.
func (l localIntervals) firstReaching(clocks time.Duration) time.Time {
	near := time.Unix(0, int64(clocks)).In(l.zone)
	early := near.Add(-offsetOf(near.Add(-changeWindow)))
	change, ok := changeOfClocks(near.Add(-changeWindow), early)
	if !ok {
		return early
	}
	return change.Add(max(0, clocks-onClocks(change)))
}

// part returns the longest interval of UTC that never crosses a border of these, from since to until.
func (l localIntervals) part(since, until time.Time) time.Duration {
	part := l.length
	divide := func(d time.Duration) {
		for d = modulo(d, part); d != 0; {
			part, d = d, part%d
		}
	}
	divide(l.phase - offsetOf(since.In(l.zone)))
	for t := since.In(l.zone); t.Before(until); t = t.Add(changeWindow) {
		if change, ok := changeOfClocks(t, t.Add(changeWindow)); ok && !change.After(until) {
			divide(time.Duration(change.UnixNano()))
			divide(l.phase - offsetOf(change))
		}
	}
	return part
}

// changeWindow is longer than any zone's offset. No zone changes its clocks twice in two such windows.
const changeWindow = 48 * time.Hour

// changeOfClocks returns the moment after since, and until at the latest, at which the clocks of their zone change.
// Time.ZoneBounds cannot tell: it also names the ends of years, and does not advance on the last day of a leap year.
func changeOfClocks(since, until time.Time) (change time.Time, ok bool) {
	before := offsetOf(since)
	if offsetOf(until) == before {
		return change, false
	}
	after := func(seconds int) time.Time {
		return since.Truncate(time.Second).Add(time.Duration(seconds) * time.Second)
	}
	return after(sort.Search(int(until.Unix()-since.Unix()), func(s int) bool { return offsetOf(after(s)) != before })), true
}
