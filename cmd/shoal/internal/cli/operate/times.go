package operate

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/times"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const timesHelp = `--since and --until take an age (2h, 1y), a time of day (22:00), or a day with or
without a time (yesterday, 2026-12-24 06:00). These are local unless they end in a zone.
A time of day is the latest one for --since, and the next one after that for --until.`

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
		if until = times.On(since.In(until.Location()), until, until.Location()); !until.After(since) {
			until = until.AddDate(0, 0, 1)
		}
	}
	if !until.IsZero() && !since.Before(until) {
		err = cli.Usage(fmt.Errorf("--until is %s: want a time after %s", until.Format(time.RFC3339), since.Format(time.RFC3339)))
	}
	return since, until, err
}

// parseTime is times.Parse for a flag. It returns the zero time for an empty text.
func parseTime(text string, now time.Time) (at time.Time, isClock bool, err error) {
	if text = value.Trim(text); text == "" {
		return at, false, nil
	}
	if at, isClock, err = times.Parse(text, now); err != nil {
		err = value.Want(err, "a time such as 02:15 or 2026-12-21T02:15:00Z, or how long ago, such as 3h")
	}
	return at, isClock, err
}

// apiTime returns "" for the zero time.
func apiTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}
