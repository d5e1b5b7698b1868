package cli

import (
	"bufio"
	"cmp"
	"io"
	"text/tabwriter"
)

// TableWriter aligns the cells of its lines, which tabs divide.
type TableWriter struct {
	*tabwriter.Writer
	// out saves a system call for each cell and each gap, which would take most of the time of a long list.
	out *bufio.Writer
}

// NewTableWriter returns a TableWriter. Nothing need reach out before its Flush.
func NewTableWriter(out io.Writer) TableWriter {
	buffered := bufio.NewWriterSize(out, 32<<10)
	return TableWriter{tabwriter.NewWriter(buffered, 0, 0, 2, ' ', 0), buffered}
}

// Flush ends a table, and writes it.
func (t TableWriter) Flush() error { return cmp.Or(t.Writer.Flush(), t.out.Flush()) }
