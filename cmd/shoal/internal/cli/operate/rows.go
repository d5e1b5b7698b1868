package operate

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/migrate/userfile"
)

// rowFormat says how a row looks in a table and in CSV.
type rowFormat[T any] struct {
	tableHead string
	tableRow  func(*T) string
	csvHead   []string
	csvRow    func(*T) []string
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
	return &rowWriter[T]{rowFormat: f, out: bufio.NewWriter(out), form: form}
}

func (w *rowWriter[T]) write(rows []T) error {
	table := tabwriter.NewWriter(w.out, 0, 0, 2, ' ', 0)
	if !w.begun && (len(rows) > 0 || w.form != "table") {
		// Without the byte order mark, Excel does not read UTF-8.
		head := map[string]string{"json": "[", "csv": "\ufeff" + strings.Join(w.csvHead, ",") + "\r\n", "table": w.tableHead + "\n"}[w.form]
		w.begun = true
		fmt.Fprint(table, head)
	}
	if w.form != "table" {
		table.Flush() // w.out keeps an error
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
			fmt.Fprint(w.out, strings.Join(w.csvRow(&rows[i]), ","), "\r\n")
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

// isPlainText reports whether text is harmless in a terminal, and survives in CSV.
func isPlainText(text string) bool {
	return !strings.ContainsFunc(strings.ReplaceAll(text, "\r\n", "\n"), func(r rune) bool { return !unicode.IsGraphic(r) && r != '\n' && r != '\t' })
}

// textCell returns a cell of CSV that a spreadsheet takes for text, also if it splits at semicolons.
func textCell(text string) string {
	if text == "" {
		return ""
	}
	if !isPlainText(text) {
		text = cli.Visible(text)
	}
	return userfile.TextCell(text)
}

// plainNumber matches the numbers that a spreadsheet keeps as they are.
var plainNumber = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?$`)

// payloadCell is textCell, except that a number stays one.
func payloadCell(text string) string {
	if len(text) <= 15 && plainNumber.MatchString(text) {
		return text
	}
	return textCell(text)
}
