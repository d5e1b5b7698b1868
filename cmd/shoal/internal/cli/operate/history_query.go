package operate

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/broker/history"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// historyQuery has what read and stats have in common.
type historyQuery struct {
	api    *apiClient
	topics *[]string
	times  *timeRange
	output *cli.Output
	fields []string
	device string
	// isLocal is --local-time.
	isLocal bool

	since    time.Time
	values   url.Values // of the next request
	missed   uint64
	coverage histories.Coverage
}

func historyQueryFlags(cmd *cobra.Command) *historyQuery {
	topics := cmd.Flags().StringArray("topic", nil, "only topics that match this Topic Filter; may be repeated")
	q := &historyQuery{api: apiFlags(cmd), topics: topics, times: timeFlags(cmd), output: cli.OutputFlag(cmd, "table", "json", "csv")}
	cmd.Flags().StringVar(&q.device, "device", "", "only this device, if the history has the setting device")
	cmd.Flags().BoolVar(&q.isLocal, "local-time", false, "begin each row of CSV with the local time, which spreadsheets take for a time")
	return q
}

func (q *historyQuery) begin(name string) error {
	if err := history.CheckFilters(*q.topics); err != nil && len(*q.topics) > 0 {
		return cli.Usage(fmt.Errorf("--topic: %w", err))
	}
	if q.isLocal && q.output.String() != "csv" {
		return cli.Usage(errors.New("--local-time is only for --output csv"))
	} else if err := checkLocalZone(time.Now()); err != nil && q.isLocal {
		return cli.Usage(fmt.Errorf("--local-time: %w", err))
	}
	for i := len(q.fields) - 1; i > 0; i-- {
		if slices.Contains(q.fields[:i], q.fields[i]) {
			q.fields = slices.Delete(q.fields, i, i+1)
		}
	}
	since, until, err := q.times.resolve(time.Now())
	q.since, q.values = since, url.Values{"name": {name}, "filter": *q.topics, "since": {apiTime(since)}, "until": {apiTime(until)}}
	if q.device != "" {
		q.values.Set("device", q.device)
	}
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
	if err := json.UnmarshalRead(resp.Body, page); err != nil {
		return fmt.Errorf("read a history: the answer of %s was cut short: %w", resp.Request.URL.Host, err)
	}
	q.values.Set("cursor", progress.Next)
	if q.missed += progress.Missed; len(progress.Gaps) > 0 {
		q.coverage = progress.Coverage
	}
	return nil
}

// end says which times the result lacks, and returns an error if it has skipped messages. If it is empty, it says what the
// history has.
func (q *historyQuery) end(cmd *cobra.Command, found int) error {
	printCoverage(cmd.ErrOrStderr(), &q.coverage)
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

// printCoverage says from when a result is complete, and why not before. It prints nothing for a complete one.
func printCoverage(w io.Writer, c *histories.Coverage) {
	if len(c.Gaps) == 0 {
		return
	}
	endText := func(t time.Time) string { return localTimeText(t.Add(time.Second - 1)) } // --since may take it
	if c.CompleteSince.IsZero() {
		fmt.Fprintln(w, "warning: the result is incomplete")
	} else {
		fmt.Fprintln(w, "warning: the result is complete only from", endText(c.CompleteSince))
	}
	for _, g := range c.Gaps {
		when := "from " + localTimeText(g.Since) + " to " + endText(g.Until)
		switch {
		case g.Since.IsZero() && g.Until.IsZero():
			when = "in all of this time"
		case g.Since.IsZero():
			when = "before " + endText(g.Until)
		case g.Until.IsZero():
			when = "since " + localTimeText(g.Since)
		}
		fmt.Fprintf(w, "  %s: %s\n", when, cli.Visible(g.Text))
	}
}

// printLeftOut prints a line for each reason.
func printLeftOut(w io.Writer, l histories.LeftOut) {
	if l.TooLate > 0 {
		fmt.Fprintf(w, "left out: %d of the samples, which came more than %.0f hours after their time; check the clocks of the devices\n", l.TooLate, payload.MaxLateness.Hours())
	}
	if l.InList > 0 {
		fmt.Fprintf(w, "left out: %s with the field only in an array that is no batch of objects with different timestamps; "+
			"name one element by its index or ID, or set the history's device\n", messagesText(l.InList))
	}
	if l.Broken > 0 {
		fmt.Fprintf(w, "left out: the end of %s whose payload is broken or has too many values\n", messagesText(l.Broken))
	}
	if l.WithoutBirth > 0 {
		fmt.Fprintf(w, "left out: %s of Sparkplug B without a birth in the history that declares the metrics\n", messagesText(l.WithoutBirth))
	}
	if l.Historical > 0 {
		fmt.Fprintf(w, "left out: %d of the samples, which Sparkplug B marks as historical; a connector can write them to a database\n", l.Historical)
	}
}

// newQueryWriter returns the writer for the result of a query. at returns the time of a row.
func newQueryWriter[T any](cmd *cobra.Command, q *historyQuery, f rowFormat[T], at func(*T) time.Time) *rowWriter[T] {
	if q.isLocal {
		f = f.withLocalTime(at)
	}
	return newRowWriter(cmd.OutOrStdout(), q.output.String(), f)
}
