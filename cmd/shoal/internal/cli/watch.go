package cli

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

const (
	defaultWatchInterval = 2 * time.Second
	// minWatchInterval keeps commands from asking the cluster without a pause.
	minWatchInterval = 100 * time.Millisecond
)

// Watch is the flag --watch. It repeats a read-only command.
type Watch struct{ interval time.Duration }

// WatchFlag adds the flag to a command.
func WatchFlag(cmd *cobra.Command) *Watch {
	w := &Watch{}
	f := cmd.Flags().VarPF(w, "watch", "w", "repeat until Ctrl-C, every 2s or as given: --watch=10s")
	f.NoOptDefVal = defaultWatchInterval.String()
	return w
}

func (w *Watch) String() string {
	if w.interval == 0 {
		return ""
	}
	return w.interval.String()
}

func (w *Watch) Type() string { return "time" }

func (w *Watch) Set(v string) (err error) {
	if w.interval, err = value.Duration(v); err != nil || w.interval < minWatchInterval {
		return fmt.Errorf("want a time such as 5s, at least %v", minWatchInterval)
	}
	return nil
}

// Run calls show once, or again and again until the command's context ends. On a terminal each
// result replaces the one before. If show fails the first time, Run returns the error; later it
// shows the error and goes on, because a node may be starting again.
func (w *Watch) Run(cmd *cobra.Command, show func(context.Context, io.Writer) error) error {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	if w.interval == 0 {
		return show(ctx, out)
	}
	screen := NewScreen(out)
	tick := time.NewTicker(w.interval)
	defer tick.Stop()
	for first := true; ; first = false {
		var page bytes.Buffer
		err := show(ctx, &page)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && first:
			return err
		case err != nil:
			page.Reset()
			fmt.Fprintln(&page, "shoal:", Plain(err))
		}
		if err := screen.Draw(page.String()); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// Screen shows pages of text, one after the other. On a terminal each page replaces the one
// before. It is owned by one goroutine.
type Screen struct {
	out      io.Writer
	terminal *os.File // nil if out is not a terminal
	drawn    bool
}

func NewScreen(out io.Writer) *Screen {
	s := &Screen{out: out}
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		s.terminal = f
	}
	return s
}

// IsTerminal reports whether the output is a terminal, where pages replace each other.
func (s *Screen) IsTerminal() bool { return s.terminal != nil }

// Size returns the columns and rows of the terminal, or 80 and 24 if they are unknown.
func (s *Screen) Size() (columns, rows int) {
	if s.terminal != nil {
		if columns, rows, err := term.GetSize(int(s.terminal.Fd())); err == nil && columns > 0 && rows > 0 {
			return columns, rows
		}
	}
	return 80, 24
}

// Draw shows a page. What does not fit on the terminal is left out.
func (s *Screen) Draw(page string) error {
	first := !s.drawn
	s.drawn = true
	if s.terminal == nil {
		if !first {
			page = "\n" + page
		}
		_, err := io.WriteString(s.out, page)
		return err
	}
	columns, rows := s.Size()
	lines := strings.Split(strings.TrimSuffix(page, "\n"), "\n")
	var b strings.Builder
	if first {
		b.WriteString("\x1b[2J") // clear the screen
	}
	b.WriteString("\x1b[H") // to the upper left corner
	for i, line := range lines[:min(len(lines), rows-1)] {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(Cut(line, columns) + "\x1b[K") // clear the rest of the line
	}
	b.WriteString("\r\n\x1b[J") // clear the lines below
	_, err := io.WriteString(s.out, b.String())
	return err
}

// Cut shortens a line to a number of columns. It does not count the codes that set colours.
func Cut(line string, columns int) string {
	width, code := 0, false
	for i, r := range line {
		switch {
		case r == '\x1b':
			code = true
		case code:
			code = r != 'm'
		case width == columns:
			return line[:i] + "\x1b[0m"
		default:
			width++
		}
	}
	return line
}
