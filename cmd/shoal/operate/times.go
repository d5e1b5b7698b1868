package operate

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const timesHelp = `--since and --until take an age (2h), a time of day (22:00), or a date with or without
a time (2026-12-24 06:00). These are local unless they end in Z or an offset. A time
of day is the latest one for --since, and the next one after that for --until.`

// timeRange has the flags --since and --until.
type timeRange struct{ since, until string }

func timeFlags(cmd *cobra.Command) *timeRange {
	r := new(timeRange)
	cmd.Flags().StringVar(&r.since, "since", "", "only messages from this time on, such as 2h, 22:00 or 2026-12-24")
	cmd.Flags().StringVar(&r.until, "until", "", "only messages before this time")
	return r
}

// resolve returns the zero time for a flag that is not set. now has the local time zone.
func (r *timeRange) resolve(now time.Time) (since, until time.Time, err error) {
	since, _, err = parseTime(r.since, now)
	if err != nil {
		return since, until, cli.Usage(fmt.Errorf("--since %s: %w", value.Quoted(r.since), err))
	}
	until, isClock, err := parseTime(r.until, now)
	if err != nil {
		return since, until, cli.Usage(fmt.Errorf("--until %s: %w", value.Quoted(r.until), err))
	}
	if isClock && !since.IsZero() {
		if until = onDayOf(since, until); !until.After(since) {
			until = until.AddDate(0, 0, 1)
		}
	}
	if !until.IsZero() && !since.Before(until) {
		err = cli.Usage(fmt.Errorf("--until is %s: want a time after %s", until.Format(time.RFC3339), since.Format(time.RFC3339)))
	}
	return since, until, err
}

func onDayOf(day, clock time.Time) time.Time {
	year, month, d := day.In(clock.Location()).Date()
	return time.Date(year, month, d, clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), clock.Location())
}

// parseTime reads a time as people write it. A time of day is the latest one that is not after now.
func parseTime(text string, now time.Time) (at time.Time, isClock bool, err error) {
	switch text = value.Trim(text); {
	case text == "":
		return at, false, nil
	case value.Is(text, "earliest"):
		return time.Unix(0, 0), false, nil
	case value.Is(text, "now"), value.Is(text, "latest"):
		return now, false, nil
	}
	if age, err := value.Duration(strings.TrimSuffix(text, " ago")); err == nil {
		return now.Add(-age.Abs()), false, nil
	}
	text = strings.ToUpper(text)
	for _, clock := range []string{"15:04", "15:04:05", "15:04Z07:00", "15:04:05Z07:00"} {
		if at, err = time.ParseInLocation(clock, text, now.Location()); err == nil {
			if at = onDayOf(now, at); at.After(now) {
				at = at.AddDate(0, 0, -1)
			}
			return at, true, nil
		}
		if at, err = time.ParseInLocation(time.DateOnly+"T"+clock, strings.Replace(text, " ", "T", 1), now.Location()); err == nil {
			return at, false, nil
		}
	}
	if at, err = time.ParseInLocation(time.DateOnly, text, now.Location()); err != nil {
		err = errors.New("want a time such as 02:15 or 2026-12-21T02:15:00Z, or how long ago, such as 3h")
	}
	return at, false, err
}

// apiTime returns "" for the zero time.
func apiTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
