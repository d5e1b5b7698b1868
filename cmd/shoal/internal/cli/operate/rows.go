package operate

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

// rowFormat says how a row looks in a table and in CSV.
type rowFormat[T any] struct {
	tableHead string
	tableRow  func(*T) string
	csvHead   []string
	csvRow    func(*T) []string
}

// withLocalTime returns f with a first column of CSV that a spreadsheet takes for a time.
func (f rowFormat[T]) withLocalTime(at func(*T) time.Time) rowFormat[T] {
	rest := f.csvRow
	f.csvHead = slices.Concat([]string{spreadsheet.LocalTimeHead}, f.csvHead)
	f.csvRow = func(x *T) []string { return slices.Insert(rest(x), 0, spreadsheet.LocalTime(at(x), time.Local)) }
	return f
}

// rowWriter prints a list of any length page by page: as a table, a JSON array or CSV. It prints nothing before the
// first page, so an error does not come after a heading.
type rowWriter[T any] struct {
	rowFormat[T]
	out   *bufio.Writer
	form  string
	begun bool
	count int
}

func newRowWriter[T any](out io.Writer, form string, f rowFormat[T]) *rowWriter[T] {
	return &rowWriter[T]{rowFormat: f, out: bufio.NewWriterSize(out, 64<<10), form: form}
}

func (w *rowWriter[T]) write(rows []T) error {
	table := tabwriter.NewWriter(w.out, 0, 0, 2, ' ', 0)
	if !w.begun && (len(rows) > 0 || w.form != "table") {
		head := map[string]string{"json": "[", "csv": spreadsheet.Head(w.csvHead), "table": w.tableHead + "\n"}[w.form]
		w.begun = true
		if w.form == "table" {
			fmt.Fprint(table, head)
		} else {
			w.out.WriteString(head) // w.out keeps an error
		}
	}
	for i := range rows {
		switch w.count++; w.form {
		case "json":
			text, err := json.Marshal(&rows[i])
			if err != nil {
				return err
			}
			fmt.Fprintf(cli.JSONWriter(w.out), "%s\n  %s", strings.Repeat(",", min(w.count-1, 1)), text)
		case "csv":
			w.out.WriteString(spreadsheet.Line(w.csvRow(&rows[i])))
		default:
			fmt.Fprintln(table, w.tableRow(&rows[i]))
		}
	}
	table.Flush()
	return w.out.Flush()
}

func (w *rowWriter[T]) close() error {
	if w.form == "json" {
		fmt.Fprint(w.out, "\n]\n")
	}
	return w.out.Flush()
}

// clipLine returns the beginning of a text without hidden characters, on one line.
func clipLine(text string, bytes int) string {
	if len(text) > bytes {
		text = strings.ToValidUTF8(text[:bytes], "") + "..."
	}
	return strings.ReplaceAll(text, "\n", `\n`)
}

// textCell returns a cell of CSV that a spreadsheet takes for text.
func textCell(text string) string { return spreadsheet.Text(text) }
