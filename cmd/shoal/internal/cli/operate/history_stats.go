package operate

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// maxStatsRows bounds the memory of "history stats".
const maxStatsRows = 1_000_000

func historyStatsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "stats NAME", Short: "Print minimum, mean and maximum of a number, by topic and interval", Args: cobra.ExactArgs(1),
		Long: "Print minimum, mean and maximum of a number, by topic and interval.\n\n" + timesHelp + `

Intervals are aligned to UTC. With --align they follow the local clock, which TZ sets,
and weeks begin on Monday. A number may be in quotes, have a unit such as °C or a clear
decimal comma, and true counts as 1. An item of a list is a field such as values[temp].v.
With several fields, each row names its field.`,
		Example: "  shoal history stats plant --topic 'plant/+/+/data' --field temperature --interval 15m --since 1d\n" +
			"  shoal history stats plant --field temperature --interval 8h --align 06:00 --since yesterday",
	}
	q := historyQueryFlags(cmd)
	cmd.Flags().StringArrayVar(&q.fields, "field", nil, "a JSON field such as motor.rpm, or a Sparkplug metric; else the whole payload; may be repeated")
	interval := cmd.Flags().Duration("interval", time.Hour, "the length of an interval")
	align := cmd.Flags().String("align", "", "a local time at which an interval begins, such as 00:00 for days or 06:00 for shifts")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := q.begin(args[0]); err != nil {
			return err
		}
		local, part, err := q.intervals(*interval, *align, time.Now())
		if err != nil {
			return err
		}
		q.values.Set("interval", part.String())
		if len(q.fields) == 0 {
			q.fields = []string{""}
		}
		var all []fieldInterval
		var notes strings.Builder
		leftOut := 0
		for _, field := range q.fields {
			stats, err := q.stats(cmd, field, local, maxStatsRows-len(all))
			if err != nil {
				return err
			}
			for _, x := range stats.Items {
				all = append(all, fieldInterval{field, x})
			}
			leftOut += int(stats.WithoutNumber + stats.NotNumbers + stats.Total())
			printStatsNotes(&notes, field, &stats)
		}
		slices.SortStableFunc(all, func(a, b fieldInterval) int {
			return cmp.Or(strings.Compare(a.Topic, b.Topic), strings.Compare(a.Device, b.Device))
		})
		rows := newQueryWriter(cmd, q, intervalFormat(len(q.fields) > 1), func(x *fieldInterval) time.Time { return x.Start })
		if err := errors.Join(rows.write(all), rows.close()); err != nil {
			return err
		}
		if *align == "" && len(all) > 0 && *interval > time.Hour && offsetOf(time.Now())%*interval != 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: these intervals follow UTC; --align 00:00 begins them at local midnight")
		}
		fmt.Fprint(cmd.ErrOrStderr(), notes.String())
		return q.end(cmd, len(all)+leftOut)
	}
	return cmd
}

// fieldInterval is a row of "history stats".
type fieldInterval struct {
	Field string `json:"field,omitempty"`
	histories.Interval
}

// stats joins all pages of the statistics of one field.
func (q *historyQuery) stats(cmd *cobra.Command, field string, local localIntervals, maxRows int) (sum histories.Stats, err error) {
	q.values.Set("field", field)
	missedBefore := q.missed
	q.missed = 0
	all, meter := histories.Intervals{}, newMeter(cmd.ErrOrStderr())
	for more := true; more; {
		var page histories.Stats
		if err := q.next(cmd.Context(), "stats", &page, &page.Progress); err != nil {
			return sum, err
		}
		for _, x := range page.Items {
			x.Start = local.startOf(x.Start)
			all.Add(x)
		}
		if len(all) > maxRows {
			return sum, fmt.Errorf("the result has more than %d rows: choose a longer --interval, fewer topics or a shorter time", maxStatsRows)
		}
		more, sum.WithoutNumber, sum.NotNumbers = page.Next != "", sum.WithoutNumber+page.WithoutNumber, sum.NotNumbers+page.NotNumbers
		sum.Add(page.LeftOut)
		meter.printf("reading: %d intervals so far", len(all))
	}
	sum.Items, q.missed = all.Sorted(), max(q.missed, missedBefore) // each field misses the same messages
	return sum, nil
}

// printStatsNotes says what the statistics of a field mix or leave out.
func printStatsNotes(w io.Writer, field string, s *histories.Stats) {
	if x := firstMixed(s.Items); x != nil {
		fmt.Fprintf(w, "warning: %q is a position, and on %s the item there changes, so these figures mix several; name one by its key, such as --field %s\n",
			field, quoteName(x.Topic), quoteName(x.Item))
	}
	if s.WithoutNumber > 0 && field == "" {
		fmt.Fprintf(w, "left out: %s whose payload is not a number; --field names one in JSON\n", messagesText(s.WithoutNumber))
	} else if s.WithoutNumber > 0 {
		fmt.Fprintf(w, "left out: %s without a number in %q\n", messagesText(s.WithoutNumber), field)
	}
	if s.NotNumbers > 0 {
		fmt.Fprintf(w, "left out: %d of the samples in %q, which are no numbers or have a bad quality\n", s.NotNumbers, field)
	}
	printLeftOut(w, s.LeftOut)
	if len(s.Items) == 0 && strings.Contains(field, "[") {
		fmt.Fprintln(w, "note: brackets hold the key of an item; write list.0 for the first item of a list")
	}
}

// firstMixed returns an interval of a topic whose numbers come from different items of a list, or nil.
func firstMixed(sorted []histories.Interval) *histories.Interval {
	for i, x := range sorted {
		if x.Mixed || i > 0 && x.Topic == sorted[i-1].Topic && x.Device == sorted[i-1].Device && x.Item != sorted[i-1].Item {
			return &sorted[i]
		}
	}
	return nil
}

// intervals returns those of the result, and the length of their parts for which the node is asked.
func (q *historyQuery) intervals(length time.Duration, align string, now time.Time) (l localIntervals, part time.Duration, err error) {
	if length < time.Millisecond {
		return l, 0, cli.Usage(errors.New("--interval: want a time of 1ms or more, such as 5m"))
	}
	start, err := parseAlignment(align, now)
	if err != nil {
		return l, 0, cli.Usage(fmt.Errorf("--align %s: %w", value.Quoted(align), err))
	}
	since := q.since
	if oldest := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC); since.Before(oldest) { // zones had odd offsets long ago
		since = oldest
	}
	l = newLocalIntervals(length, start.Truncate(time.Second))
	if part = l.part(since, now); part < time.Millisecond {
		return l, 0, cli.Usage(errors.New("--interval: want whole milliseconds"))
	}
	return l, part, nil
}

// intervalFormat has a column for the field only if there are several, because scripts count the columns.
func intervalFormat(namesField bool) rowFormat[fieldInterval] {
	row := func(topic, field string, rest ...string) []string {
		if namesField {
			return append([]string{topic, field}, rest...)
		}
		return append([]string{topic}, rest...)
	}
	head := row("topic", "field", "start", "count", "min", "mean", "max")
	return rowFormat[fieldInterval]{
		tableHead: strings.ToUpper(strings.Join(head, "\t")),
		tableRow: func(x *fieldInterval) string {
			figures := fmt.Sprintf("%s\t%d\t%.10g\t%.10g\t%.10g", x.Start.Local().Format(time.RFC3339Nano), x.Count, x.Min, x.Mean, x.Max)
			return strings.Join(row(quoteName(payload.RowName(x.Topic, x.Device)), quoteName(x.Field), figures), "\t")
		},
		csvHead: head,
		csvRow: func(x *fieldInterval) []string {
			return row(textCell(payload.RowName(x.Topic, x.Device)), textCell(x.Field),
				x.Start.Format(time.RFC3339Nano), fmt.Sprint(x.Count), fmt.Sprint(x.Min), fmt.Sprint(x.Mean), fmt.Sprint(x.Max))
		},
	}
}
