package field

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // Windows and small containers have no zones

	"github.com/shoalmq/shoal/broker/lazyregexp"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// TimeReader is what the keys time-format and time-zone mean. The zero value stands for neither.
type TimeReader struct {
	format *timeFormat
	unit   time.Duration // of numbers; 0 if their size tells it
	zone   *time.Location
}

var unixUnits = map[string]time.Duration{"unix": time.Second, "unix-s": time.Second, "unix-ms": time.Millisecond, "unix-us": time.Microsecond, "unix-ns": time.Nanosecond}

// NewTimeReader checks the values of the two keys, which may be empty. unit is that of numbers if format names none;
// with 0, their size tells it.
func NewTimeReader(format, zone string, unit time.Duration) (t TimeReader, err error) {
	if zone != "" {
		if t.zone = parseZone(strings.TrimSpace(zone)); t.zone == nil {
			return t, fmt.Errorf(`time-zone: %s: want a name such as Europe/Berlin or UTC, or an offset such as "+01:00"`, value.Quoted(zone))
		}
	}
	format = strings.TrimSpace(format)
	if t.unit = unixUnits[strings.ReplaceAll(strings.ToLower(format), "_", "-")]; t.unit == 0 && format != "" {
		if t.format, err = parseTimeFormat(format); err != nil {
			return t, fmt.Errorf("time-format: %s: %w", value.Quoted(format), err)
		}
		if !t.format.has('z') && t.zone == nil {
			return t, errors.New("time-zone: is missing, and time-format has no %z; want the zone of these times, such as Europe/Berlin or UTC")
		}
	}
	t.unit = cmp.Or(t.unit, unit)
	return t, nil
}

func parseZone(name string) *time.Location {
	if t, err := time.Parse("Z07:00", name); err == nil {
		_, offset := t.Zone()
		return time.FixedZone(name, offset)
	}
	if strings.EqualFold(name, "UTC") {
		return time.UTC
	}
	if name == "" || strings.HasPrefix(strings.ToLower(name), "local") { // nodes may differ in theirs
		return nil
	}
	zone, _ := time.LoadLocation(name)
	return zone
}

// isoFormats are the forms of ISO 8601 that need no time-format.
var isoFormats = sync.OnceValue(func() (all []*timeFormat) {
	for _, text := range []string{"%F %T", "%FT%T", "%F %T%z", "%FT%T%z", "%F %T %z", "%F %H:%M", "%FT%H:%M", "%FT%H:%M%z", "%F", "%Y%m%d", "%Y%m%dT%H%M%S", "%Y%m%dT%H%M%S%z"} {
		f, _ := parseTimeFormat(text) // they are valid
		all = append(all, f)
	}
	return all
})

var errNoTime = errors.New("is not a time; want a number since 1970 or the form 2026-03-01T08:15:00Z, or set time-format")

// Zone returns that of time-zone, nil for none.
func (tr *TimeReader) Zone() *time.Location { return tr.zone }

// Read returns the time in v. received is when its message arrived. An error continues a sentence whose subject is v.
func (tr *TimeReader) Read(v Value, received time.Time) (time.Time, error) {
	text := v.Bare()
	if len(text) > maxScalarBytes {
		return time.Time{}, errNoTime
	}
	// First, because a format may say that the Z of a device means nothing.
	if tr.format != nil {
		if t, ok := tr.format.parse(text); ok {
			return tr.inZone(t, tr.format, received)
		}
	}
	// Digits that do not fit a format are a wrong date rather than a number, and a text such as 20260301 is a date.
	if tr.format == nil && (v.Kind == Number || tr.unit != 0 || len(text) != 8) || v.Kind == Number && !tr.format.pattern.MatchString(text) {
		if t, ok := (Value{Number, text}).unixTime(tr.unit); ok {
			return t, nil
		}
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	for _, f := range isoFormats() {
		if t, ok := f.parse(text); ok {
			return tr.inZone(t, f, received)
		}
	}
	if tr.format != nil {
		return time.Time{}, errors.New("is not a time in the form of time-format")
	}
	return time.Time{}, errNoTime
}

// inZone returns the time at which the clocks of the zone show what f has read as UTC. When clocks go back, they show
// an hour twice, and only the time of receipt can tell which is meant.
func (tr *TimeReader) inZone(wall time.Time, f *timeFormat, received time.Time) (time.Time, error) {
	if f.has('z') {
		return wall, nil
	}
	if tr.zone == nil {
		return wall, errors.New("names no zone; set time-zone")
	}
	var found []time.Time
	for _, days := range []int{-1, 1} {
		_, offset := wall.AddDate(0, 0, days).In(tr.zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(tr.zone)
		if _, actual := t.Zone(); actual == offset && !slices.ContainsFunc(found, t.Equal) {
			found = append(found, t)
		}
	}
	switch len(found) {
	case 0:
		return wall, fmt.Errorf("does not exist in %s, where clocks skip that hour; if the device ignores summer time, set time-zone to its offset", tr.zone)
	case 1:
		return found[0], nil
	}
	for _, t := range found {
		if received.Sub(t).Abs() < found[1].Sub(found[0])/2 {
			return t, nil
		}
	}
	return wall, fmt.Errorf("is ambiguous: clocks in %s show it twice, and the message did not arrive near either time", tr.zone)
}

var (
	yearFirst = lazyregexp.New(`(^|\s)(\d{4}[-./]\d\d?[-./]\d|^\d{4} |\d{8}($|[T ]))`)
	monthName = lazyregexp.New(`(?i)jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec`)
	fullYear  = lazyregexp.New(`(^|[^\d.+]|[a-zA-Z]\.)[12]\d{3}(\D|$)`)
)

// CheckUnambiguous returns an error if a target would have to guess the order of day, month and year in text. That
// depends on the form alone, or a mistake would show only on some days of a month.
func CheckUnambiguous(text string) error {
	isISO := len(text) > 4 && isDigits(text[:4]) && text[4] == '-'
	if isISO || !strings.ContainsAny(text, "0123456789") || yearFirst.MatchString(text) || monthName.MatchString(text) && fullYear.MatchString(text) {
		return nil
	}
	return fmt.Errorf("%.100q is ambiguous as a time; set time-format, such as %q, and time-zone", text, "%d.%m.%Y %H:%M:%S")
}
