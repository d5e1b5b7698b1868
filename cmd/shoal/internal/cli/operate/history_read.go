package operate

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

const (
	// shownHistoryBytes is how much of a payload the table of "history read" shows.
	shownHistoryBytes = 200
	tableTime         = "2006-01-02T15:04:05.000Z07:00"
	exportTime        = spreadsheet.TimeLayout
)

func historyReadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "read NAME", Short: "Print the messages of a history, the oldest first", Args: cobra.ExactArgs(1),
		Long: "Print the messages of a history, the oldest first.\n\n" + timesHelp + `

The table shows the beginning of each payload. JSON and CSV have all of it, in base64
if it is not text. In CSV an apostrophe keeps a spreadsheet from changing a string.

With --field it prints a row for each sample and device, and a column for each field.
The history's settings device and time apply, as they do for stats.`,
		Example: "  shoal history read plant --topic plant/press-4/temp --since 22:00 --until 06:00 --output csv\n" +
			"  shoal history read plant --topic 'plant/press-7/#' --field temp --field motor.rpm --output csv --local-time",
	}
	q := historyQueryFlags(cmd)
	cmd.Flags().StringArrayVar(&q.fields, "field", nil, "a column: a JSON field such as motor.rpm, or a Sparkplug metric; may be repeated")
	limit := cmd.Flags().Uint("limit", 0, "print at most this many rows; 0 for all")
	cursor := cmd.Flags().String("cursor", "", "continue where an earlier command with the same --topic and --field has ended")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := q.begin(args[0]); err != nil {
			return err
		}
		q.values.Set("cursor", *cursor)
		if len(q.fields) > 0 {
			return q.printSamples(cmd, *limit)
		} else if q.device != "" {
			return cli.Usage(errors.New("--device needs --field: a message may have several devices"))
		}
		return q.printMessages(cmd, *limit)
	}
	return cmd
}

func (q *historyQuery) printMessages(cmd *cobra.Command, limit uint) error {
	rows := newQueryWriter(cmd, q, messageFormat, func(m *histories.Message) time.Time { return m.Time })
	err := printPages(cmd, q, rows, limit, func() ([]histories.Message, error) {
		page := histories.Messages{Items: make([]histories.Message, 0, types.MaxLimit)}
		err := q.next(cmd.Context(), "messages", &page, &page.Progress)
		return page.Items, err
	})
	if err != nil {
		return err
	}
	return q.end(cmd, rows.count)
}

func (q *historyQuery) printSamples(cmd *cobra.Command, limit uint) error {
	q.values["field"] = q.fields
	if q.output.String() != "csv" {
		rows := newRowWriter(cmd.OutOrStdout(), q.output.String(), sampleFormat(q.fields))
		return printSamplesAs(cmd, q, rows, limit, func(page *histories.Samples) []histories.Sample { return page.Items })
	}
	// The node writes the lines. Only the local time is added here, because this machine's zone may have no name.
	q.values.Set("csv", "true")
	asItIs := rowFormat[string]{csvHead: histories.SampleHead(q.fields), csvRow: func(line *string) []string { return []string{strings.TrimSuffix(*line, "\r\n")} }}
	rows := newQueryWriter(cmd, q, asItIs, func(line *string) time.Time {
		first, _, _ := strings.Cut(*line, ",")
		at, _ := time.Parse(time.RFC3339, first) // each line begins with spreadsheet.Time
		return at
	})
	return printSamplesAs(cmd, q, rows, limit, func(page *histories.Samples) []string { return page.CSV })
}

func printSamplesAs[T any](cmd *cobra.Command, q *historyQuery, rows *rowWriter[T], limit uint, rowsOf func(*histories.Samples) []T) error {
	var withoutField uint64
	var left histories.LeftOut
	err := printPages(cmd, q, rows, limit, func() ([]T, error) {
		var page histories.Samples
		err := q.next(cmd.Context(), "samples", &page, &page.Progress)
		withoutField += page.WithoutField
		left.Add(page.LeftOut)
		return rowsOf(&page), err
	})
	if err != nil {
		return err
	}
	if withoutField > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "left out: %s without any of these fields\n", messagesText(withoutField))
	}
	printLeftOut(cmd.ErrOrStderr(), left)
	return q.end(cmd, rows.count+int(withoutField+left.Total()))
}

// printPages prints up to limit rows, or all for 0. It fetches each page while it prints the one before.
func printPages[T any](cmd *cobra.Command, q *historyQuery, rows *rowWriter[T], limit uint, fetch func() ([]T, error)) error {
	printed := make(chan error, 1)
	printed <- nil
	for count, more := uint(0), true; more; more = q.values.Get("cursor") != "" && (limit == 0 || count < limit) {
		if q.values.Set("limit", strconv.Itoa(types.MaxLimit)); limit > 0 {
			q.values.Set("limit", strconv.Itoa(int(min(limit-count, types.MaxLimit))))
		}
		page, err := fetch()
		if err = cmp.Or(<-printed, err); err != nil {
			return err
		}
		count += uint(len(page))
		go func() { printed <- rows.write(page) }()
	}
	if err := cmp.Or(<-printed, rows.close()); err != nil {
		return err
	}
	if next := q.values.Get("cursor"); next != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "there may be more: continue with --cursor %s\n", next)
	}
	return nil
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
		text, binary := spreadsheet.Payload(m.Payload), m.PayloadBase64
		if !spreadsheet.IsPlain(m.Payload) {
			text, binary = "", []byte(m.Payload)
		} else if spreadsheet.HasInnerFormula(m.Payload) {
			binary = []byte(m.Payload)
		}
		return []string{
			spreadsheet.Time(m.Time), textCell(m.Topic), text, textCell(base64.StdEncoding.EncodeToString(binary)),
			strconv.Itoa(int(m.QoS)), strconv.FormatBool(m.Retain), textCell(m.Publisher), strconv.FormatUint(m.Offset, 10),
		}
	},
}

func sampleFormat(fields []string) rowFormat[histories.Sample] {
	head := []string{"TIME", "TOPIC"}
	for _, title := range histories.FieldTitles(fields) {
		head = append(head, quoteName(title))
	}
	return rowFormat[histories.Sample]{
		tableHead: strings.Join(head, "\t"),
		tableRow: func(x *histories.Sample) string {
			cells := []string{x.Time.Local().Format(tableTime), quoteName(payload.RowName(x.Topic, x.Device))}
			for _, v := range x.InColumns(fields) {
				if v.Text == "" && v.Number != nil {
					v.Text = spreadsheet.Decimal(*v.Number)
				}
				cells = append(cells, cmp.Or(clipLine(cli.Visible(v.Text), shownHistoryBytes), "-"))
			}
			return strings.Join(cells, "\t")
		},
	}
}
