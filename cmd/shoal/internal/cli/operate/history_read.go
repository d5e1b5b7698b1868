package operate

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/userfile"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const (
	// maxStatsRows bounds the memory of "history stats".
	maxStatsRows = 1_000_000
	// shownHistoryBytes is how much of a payload the table of "history read" shows.
	shownHistoryBytes = 200
	tableTime         = "2006-01-02T15:04:05.000Z07:00"
	exportTime        = "2006-01-02T15:04:05.000000Z"
)

// historyQuery has what read and stats have in common.
type historyQuery struct {
	api    *apiClient
	topics *[]string
	times  *timeRange
	output *cli.Output

	since  time.Time
	values url.Values // of the next request
	missed uint64
}

func historyQueryFlags(cmd *cobra.Command) *historyQuery {
	topics := cmd.Flags().StringArray("topic", nil, "only topics that match this Topic Filter; may be repeated")
	return &historyQuery{api: apiFlags(cmd), topics: topics, times: timeFlags(cmd), output: cli.OutputFlag(cmd, "table", "json", "csv")}
}

func (q *historyQuery) begin(name string) error {
	if err := history.CheckFilters(*q.topics); err != nil && len(*q.topics) > 0 {
		return cli.Usage(fmt.Errorf("--topic: %w", err))
	}
	since, until, err := q.times.resolve(time.Now())
	q.since, q.values = since, url.Values{"name": {name}, "filter": *q.topics, "since": {apiTime(since)}, "until": {apiTime(until)}}
	return err
}

// next reads a page, which has progress in it. Unlike api.call it takes an answer of any size: a payload is never cut.
func (q *historyQuery) next(parent context.Context, kind string, page any, progress *histories.Progress) error {
	ctx, cancel := context.WithTimeout(parent, 2*requestTimeout)
	defer cancel()
	resp, err := q.api.send(ctx, "read a history", http.MethodGet, "/api/v1/history/"+kind+"?"+q.values.Encode(), nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(page); err != nil {
		return fmt.Errorf("read a history: the answer of %s was cut short: %w", resp.Request.URL.Host, err)
	}
	q.values.Set("cursor", progress.Next)
	q.missed += progress.Missed
	return nil
}

// end returns an error if the result has a gap. If it is empty, it says what the history has.
func (q *historyQuery) end(cmd *cobra.Command, found int) error {
	if q.missed > 0 {
		return fmt.Errorf(`the result may be incomplete: %s left the history meanwhile, or cannot be read; see "shoal history show"`, messagesText(q.missed))
	}
	if found > 0 {
		return nil
	}
	if s, err := q.api.history(cmd.Context(), q.values.Get("name")); err == nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "no message matches; the history has %s from %s to %s\n", messagesText(s.Messages), localTimeText(s.Oldest), localTimeText(s.Newest))
	}
	return nil
}

func historyReadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "read NAME", Short: "Print the messages of a history, the oldest first", Args: cobra.ExactArgs(1),
		Long: "Print the messages of a history, the oldest first.\n\n" + timesHelp + `

The table shows the beginning of each payload. JSON and CSV have all of it, in base64
if it is not text. In CSV an apostrophe keeps a spreadsheet from changing a string.`,
		Example: "  shoal history read plant --topic plant/press-4/temp --since 22:00 --until 06:00 --output csv",
	}
	q := historyQueryFlags(cmd)
	limit := cmd.Flags().Uint("limit", 0, "print at most this many messages; 0 for all")
	cursor := cmd.Flags().String("cursor", "", "continue where an earlier command with the same --topic has ended")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := q.begin(args[0]); err != nil {
			return err
		}
		q.values.Set("cursor", *cursor)
		rows := newRowWriter(cmd.OutOrStdout(), q.output.String(), messageFormat)
		for more := true; more; {
			var page histories.Messages
			if q.values.Set("limit", strconv.Itoa(types.MaxLimit)); *limit > 0 {
				q.values.Set("limit", strconv.Itoa(int(min(*limit-uint(rows.count), types.MaxLimit))))
			}
			if err := q.next(cmd.Context(), "messages", &page, &page.Progress); err != nil {
				return err
			}
			if err := rows.write(page.Items); err != nil {
				return err
			}
			if more = page.Next != ""; more && *limit > 0 && uint(rows.count) >= *limit {
				defer fmt.Fprintf(cmd.ErrOrStderr(), "there may be more: continue with --cursor %s\n", page.Next)
				break
			}
		}
		return errors.Join(rows.close(), q.end(cmd, rows.count))
	}
	return cmd
}

var messageFormat = rowFormat[histories.Message]{
	tableHead: "TIME\tTOPIC\tPAYLOAD",
	tableRow: func(m *histories.Message) string {
		payload := cli.Visible(m.Payload)
		if m.PayloadBase64 != nil {
			payload = fmt.Sprintf("%q", m.PayloadBase64)
		}
		return fmt.Sprintf("%s\t%s\t%s", m.Time.Local().Format(tableTime), quoteName(m.Topic), clipLine(payload, shownHistoryBytes))
	},
	csvHead: []string{"time", "topic", "payload", "payload_base64", "qos", "retain", "publisher", "offset"},
	csvRow: func(m *histories.Message) []string {
		text, binary := payloadCell(m.Payload), m.PayloadBase64
		if !isPlainText(m.Payload) {
			text, binary = "", []byte(m.Payload)
		} else if userfile.HasInnerFormula(m.Payload) {
			binary = []byte(m.Payload)
		}
		return []string{
			m.Time.Format(exportTime), textCell(m.Topic), text, textCell(base64.StdEncoding.EncodeToString(binary)),
			fmt.Sprint(m.QoS), strconv.FormatBool(m.Retain), textCell(m.Publisher), fmt.Sprint(m.Offset),
		}
	},
}

func historyStatsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "stats NAME", Short: "Print minimum, mean and maximum of a number, by topic and interval", Args: cobra.ExactArgs(1),
		Long: "Print minimum, mean and maximum of a number, by topic and interval.\n\n" + timesHelp + `

Intervals are aligned to UTC. With --align they follow the local clock, which TZ sets,
and weeks begin on Monday. A number may be in quotes, have a unit such as °C or a clear
decimal comma, and true counts as 1.`,
		Example: "  shoal history stats plant --topic 'plant/+/+/data' --field temperature --interval 15m --since 1d\n" +
			"  shoal history stats plant --field temperature --interval 8h --align 06:00 --since yesterday",
	}
	q := historyQueryFlags(cmd)
	field := cmd.Flags().String("field", "", "a JSON field such as motor.rpm or values[temp].v, or a Sparkplug metric; else the whole payload")
	interval := cmd.Flags().Duration("interval", time.Hour, "the length of an interval")
	device := cmd.Flags().String("device", "", "only this device, if the history has the setting device")
	align := cmd.Flags().String("align", "", "a local time at which an interval begins, such as 00:00 for days or 06:00 for shifts")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := q.begin(args[0]); err != nil {
			return err
		}
		local, part, err := q.intervals(*interval, *align, time.Now())
		if err != nil {
			return err
		}
		q.values.Set("field", *field)
		if *device != "" {
			q.values.Set("device", *device)
		}
		q.values.Set("interval", part.String())
		all, skipped, tooLate, meter := histories.Intervals{}, uint64(0), uint64(0), newMeter(cmd.ErrOrStderr())
		for more := true; more; {
			var page histories.Stats
			if err := q.next(cmd.Context(), "stats", &page, &page.Progress); err != nil {
				return err
			}
			for _, x := range page.Items {
				x.Start = local.startOf(x.Start)
				all.Add(x)
			}
			if len(all) > maxStatsRows {
				return fmt.Errorf("the result has more than %d rows: choose a longer --interval, fewer topics or a shorter time", maxStatsRows)
			}
			more, skipped, tooLate = page.Next != "", skipped+page.WithoutNumber, tooLate+page.TooLate
			meter.printf("reading: %d intervals so far", len(all))
		}
		rows := newRowWriter(cmd.OutOrStdout(), q.output.String(), intervalFormat)
		intervals := all.Sorted()
		if err := errors.Join(rows.write(intervals), rows.close()); err != nil {
			return err
		}
		if x := firstMixed(intervals); x != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %q is a position, and on %s the item there changes, so these figures mix several; name one by its key, such as --field %s\n",
				*field, quoteName(x.Topic), quoteName(x.Item))
		}
		if *align == "" && len(all) > 0 && *interval > time.Hour && offsetOf(time.Now())%*interval != 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: these intervals follow UTC; --align 00:00 begins them at local midnight")
		}
		if skipped > 0 && *field == "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "left out: %s whose payload is not a number; --field names one in JSON\n", messagesText(skipped))
		} else if skipped > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "left out: %s without a number in %q\n", messagesText(skipped), *field)
		}
		if tooLate > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "left out: %d of the samples, which came more than %.0f hours after their time; check the clocks of the devices\n", tooLate, payload.MaxLateness.Hours())
		}
		if len(all) == 0 && strings.Contains(*field, "[") {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: brackets hold the key of an item; write list.0 for the first item of a list")
		}
		return q.end(cmd, len(all)+int(skipped+tooLate))
	}
	return cmd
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

var intervalFormat = rowFormat[histories.Interval]{
	tableHead: "TOPIC\tSTART\tCOUNT\tMIN\tMEAN\tMAX",
	tableRow: func(x *histories.Interval) string {
		return fmt.Sprintf("%s\t%s\t%d\t%.10g\t%.10g\t%.10g", quoteName(payload.RowName(x.Topic, x.Device)), x.Start.Local().Format(time.RFC3339Nano), x.Count, x.Min, x.Mean, x.Max)
	},
	csvHead: []string{"topic", "start", "count", "min", "mean", "max"},
	csvRow: func(x *histories.Interval) []string {
		return []string{textCell(payload.RowName(x.Topic, x.Device)), x.Start.Format(time.RFC3339Nano), fmt.Sprint(x.Count), fmt.Sprint(x.Min), fmt.Sprint(x.Mean), fmt.Sprint(x.Max)}
	},
}
