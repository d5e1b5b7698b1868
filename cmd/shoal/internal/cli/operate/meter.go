package operate

import (
	"fmt"
	"io"
	"time"
)

// meterInterval is the time between two lines about progress. A shorter operation prints none.
const meterInterval = 5 * time.Second

// meter prints the progress of a long operation. One goroutine uses it.
type meter struct {
	out  io.Writer
	last time.Time
}

func newMeter(out io.Writer) *meter { return &meter{out, time.Now()} }

// printf prints a line if one is due.
func (m *meter) printf(format string, args ...any) {
	if time.Since(m.last) >= meterInterval {
		m.last = time.Now()
		fmt.Fprintf(m.out, format+"\n", args...)
	}
}

// backlog returns a function that prints how much of a backup's backlog is done.
func (m *meter) backlog(doing string) func(done, total uint64) {
	return func(done, total uint64) {
		total = max(total, done, 1) // it is an estimate while a backup is taken
		m.printf("%s: %d of %s of long queues (%d %%)", doing, done, messagesText(total), 100*done/total)
	}
}
