package times

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

var (
	// dayAndClock has a day, which may be empty, a time of day and a zone. Go prints an abbreviation behind an offset.
	dayAndClock = lazyregexp.New(`^(.*?)(?:^|T|,? )(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?:([+-]\d\d(?::?\d\d)?)(?: \S+)?|([A-Z]{1,5}))?$`)
	// sinceEpoch has seconds, milliseconds or microseconds since 1970. A shorter number is more likely a mistake.
	sinceEpoch = lazyregexp.New(`^(\d{10})(?:(\d{3}|\d{6})|\.(\d{1,9}))?$`)
)

// Parse reads a point in time: an age (2h, -2h, 2 hours ago), a day (2026-12-24, 24 Dec 2026, yesterday), a time of day
// (22:00), or a day with a time. Without Z, an offset or an abbreviation it is in the zone of now. A day alone is its
// beginning.
//
// isClock means that the text has no day. The result is then the latest such time that is not after now.
func Parse(text string, now time.Time) (at time.Time, isClock bool, err error) {
	if len(text) > maxBytes {
		return at, false, ErrForm
	}
	text = strings.Join(strings.Fields(text), " ")
	if age, err := Duration(strings.TrimSuffix(text, " ago")); !errors.Is(err, ErrForm) {
		return now.Add(-age.Abs()), false, err
	}
	switch text = strings.TrimPrefix(strings.ToUpper(text), "AT "); text {
	case "EARLIEST":
		return time.Unix(0, 0).In(now.Location()), false, nil
	case "NOW", "LATEST":
		return now, false, nil
	}
	if m := sinceEpoch.FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64)
		nanos, _ := strconv.ParseInt((m[2] + m[3] + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanos).In(now.Location()), false, nil
	}
	if at, err := time.Parse("20060102T150405Z", text); err == nil {
		return at, false, nil
	}
	m := dayAndClock.FindStringSubmatch(text)
	if m == nil {
		m = []string{text, text, "0:00", "", ""}
	}
	zone, err := zoneOf(m[3]+m[4], now)
	if err != nil || text == "" {
		return at, false, cmp.Or(err, ErrForm)
	}
	clock, err := parseAny(m[2], "15:04", "15:04:05")
	if err != nil {
		return at, false, err
	}
	date, err := parseDay(m[1], now.In(zone))
	if err != nil {
		return at, false, err
	}
	if at = On(date, clock, zone); m[1] == "" && at.After(now) {
		at = On(date.AddDate(0, 0, -1), clock, zone)
	}
	return at, m[1] == "", nil
}

// On returns the moment at which the clocks of a zone show the day of date and the time of clock. If they skip that time, it
// is the moment of the change.
func On(date, clock time.Time, zone *time.Location) time.Time {
	at := time.Date(date.Year(), date.Month(), date.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
	if at.Hour() == clock.Hour() && at.Minute() == clock.Minute() {
		return at
	}
	start, end := at.ZoneBounds()
	if end.IsZero() || at.Sub(start) < end.Sub(at) {
		return start
	}
	return end
}

// parseDay returns a time in UTC that has the date. A day without a year is the latest one.
func parseDay(text string, now time.Time) (time.Time, error) {
	today := time.Date(now.Year(), now.Month(), now.Day(), 0, 0, 0, 0, time.UTC)
	switch text {
	case "", "TODAY":
		return today, nil
	case "YESTERDAY":
		return today.AddDate(0, 0, -1), nil
	}
	text = strings.Replace(text, " SEPT ", " SEP ", 1) // as browsers write it
	for _, year := range []int{now.Year(), now.Year() - 1} {
		if date, err := time.Parse("2 Jan 2006", fmt.Sprint(text, " ", year)); err == nil && !date.After(today) {
			return date, nil
		}
	}
	return parseAny(text, time.DateOnly, "2 Jan 2006", "2 January 2006")
}

func parseAny(text string, layouts ...string) (time.Time, error) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, ErrForm
}

// zoneOf knows only the abbreviations that the zone of now has in the course of a year: CST is also the time of China.
func zoneOf(name string, now time.Time) (*time.Location, error) {
	switch name {
	case "":
		return now.Location(), nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	case "AM", "PM":
		return nil, errors.New("has AM or PM: write hours from 0 to 23")
	}
	if t, err := parseAny(name, "-07:00", "-0700", "-07"); err == nil {
		_, offset := t.Zone()
		return time.FixedZone("", offset), nil
	}
	for month := range 12 {
		if known, offset := now.AddDate(0, -month, 0).Zone(); strings.EqualFold(known, name) {
			return time.FixedZone(known, offset), nil
		}
	}
	return nil, fmt.Errorf("has the zone %s, which is not the one here: write an offset such as -06:00 in its place", name)
}
