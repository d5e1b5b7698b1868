package userfile

import (
	"errors"
	"iter"
	"slices"
	"strings"
)

// maxColumns is the width of a sheet in Excel.
const maxColumns = 16384

// cell is a value in a table.
type cell struct {
	text     string
	isQuoted bool
}

// row is a row of a table. If it has an error, it has no cells.
type row struct {
	line  int
	cells []cell
	err   error
}

func (r row) isEmpty() bool {
	return r.err == nil && !slices.ContainsFunc(r.cells, func(c cell) bool { return strings.TrimSpace(c.text) != "" })
}

// rows returns the rows of a table that are not empty. The cells are valid until the next row.
//
// Package encoding/csv cannot do this: a quote that is not closed must cost only its own line, and
// the caller must know whether spaces were inside quotes.
func rows(text string, separator byte) iter.Seq[row] {
	return func(yield func(row) bool) {
		var cells []cell
		for line, text := 1, text; text != ""; {
			r := row{line: line}
			var rest string
			if r.cells, rest, r.err = cutRow(cells[:0], text, separator); r.err != nil {
				_, rest, _ = strings.Cut(text, "\n")
			} else {
				cells = r.cells
			}
			line += strings.Count(text[:len(text)-len(rest)], "\n")
			if text = rest; !r.isEmpty() && !yield(r) {
				return
			}
		}
	}
}

var (
	errOpenQuote = errors.New(`a cell begins with a quote, but does not end with one; inside quotes, write a quote twice`)
	errLongRow   = errors.New("the row is longer than 1 MiB, or has more than 16,384 cells")
)

// cutRow appends the cells of the first row to cells.
func cutRow(cells []cell, text string, separator byte) (_ []cell, rest string, err error) {
	ends := string([]byte{separator, '\n'})
	for rest = text; len(cells) < maxColumns; rest = rest[1:] {
		var c cell
		if inside, isQuoted := strings.CutPrefix(strings.TrimLeft(rest, " "), `"`); isQuoted {
			if c, rest, err = cutQuoted(inside); err != nil || rest != "" && !strings.Contains(ends, rest[:1]) {
				return nil, "", errOpenQuote
			}
		} else if end := strings.IndexAny(rest, ends); end >= 0 {
			c.text, rest = rest[:end], rest[end:]
		} else {
			c.text, rest = rest, ""
		}
		if len(text)-len(rest) > maxEntryBytes {
			break
		}
		if cells = append(cells, c); rest == "" || rest[0] == '\n' {
			return cells, strings.TrimPrefix(rest, "\n"), nil
		}
	}
	return nil, "", errLongRow
}

// cutQuoted reads a cell from behind its opening quote.
func cutQuoted(text string) (c cell, rest string, err error) {
	for rest = text; ; rest = rest[1:] {
		var found bool
		if _, rest, found = strings.Cut(rest, `"`); !found {
			return c, "", errOpenQuote
		}
		if !strings.HasPrefix(rest, `"`) {
			inside := text[:len(text)-len(rest)-1]
			return cell{strings.ReplaceAll(inside, `""`, `"`), true}, strings.TrimLeft(rest, " "), nil
		}
	}
}
