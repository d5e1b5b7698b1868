// Package logqueue writes a log in the background, so that an output that is slow, full or closed
// stops nobody who logs.
//
// Lines wait in a bounded queue. When it is full the oldest are dropped, because the last lines
// say why a process has ended. Lines that the output refuses are dropped too. As soon as the
// output takes lines again, a warning in their place says how many are missing.
package logqueue

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"sync"
	"syscall"
	"time"
)

const (
	// maxBytes is room for some 20,000 lines.
	maxBytes = 4 << 20
	// batchBytes is the most that Linux writes to a pipe in one piece. So the lines of processes that
	// share a pipe do not mix.
	batchBytes = 4 << 10
	// Flush waits for up to flushPauses pauses, twice. They are counted, because the whole process
	// may be held up for longer.
	pause       = 5 * time.Millisecond
	flushPauses = 200
)

// Writer is an io.Writer that never blocks and never fails. Each Write must be whole lines. It is
// safe for concurrent use.
type Writer struct {
	out io.Writer
	// cut says that the output ends within a line. Only the goroutine in drain uses it.
	cut bool

	mu       sync.Mutex // guards the rest; never held during a write to out
	lines    [][]byte   // the oldest first
	bytes    int
	draining bool
	isJSON   bool   // the log is in JSON, so the warning must be too
	dropped  uint64 // lines, since the start
	untold   uint64 // dropped lines that no warning has reported
}

// New returns a Writer to out. It has a goroutine only while lines wait.
func New(out io.Writer) *Writer { return &Writer{out: out} }

// Write queues a copy of p.
func (w *Writer) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	line := bytes.Clone(p)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines, w.bytes = append(w.lines, line), w.bytes+len(line)
	w.isJSON = w.isJSON || line[0] == '{'
	w.trim(maxBytes)
	if !w.draining {
		w.draining = true
		go w.drain()
	}
	return len(p), nil
}

// Dropped returns how many lines have not reached the output, and never will.
func (w *Writer) Dropped() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dropped
}

// Flush waits until all lines are written, before the process exits. If that takes more than a
// second, it drops all but the last lines, and waits for these for another second.
func (w *Writer) Flush() {
	w.await()
	w.mu.Lock()
	w.trim(batchBytes)
	w.mu.Unlock()
	w.await()
}

func (w *Writer) await() {
	for range flushPauses {
		w.mu.Lock()
		draining := w.draining
		w.mu.Unlock()
		if !draining {
			return
		}
		time.Sleep(pause)
	}
}

// trim drops the oldest lines until the rest has at most this many bytes, or is one line. mu is held.
func (w *Writer) trim(most int) {
	for w.bytes > most && len(w.lines) > 1 {
		w.drop(w.pop())
	}
}

// pop removes the oldest line. mu is held.
func (w *Writer) pop() []byte {
	line := w.lines[0]
	w.lines[0], w.lines = nil, w.lines[1:]
	w.bytes -= len(line)
	return line
}

// drop counts the lines of text as dropped. mu is held.
func (w *Writer) drop(text []byte) {
	n := uint64(bytes.Count(text, []byte{'\n'}))
	w.dropped, w.untold = w.dropped+n, w.untold+n
}

// drain writes lines until none waits.
func (w *Writer) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.lines) > 0 {
		batch := w.pop()
		for len(w.lines) > 0 && len(batch)+len(w.lines[0]) <= batchBytes {
			batch = append(batch, w.pop()...)
		}
		missing, isJSON := w.untold, w.isJSON
		w.mu.Unlock()
		told := missing == 0 || len(w.write(warning(missing, isJSON))) == 0
		if told {
			batch = w.write(batch)
		}
		w.mu.Lock()
		if told {
			w.untold -= missing
		}
		w.drop(batch)
	}
	w.draining = false
}

// write returns what the output has refused.
func (w *Writer) write(text []byte) (rest []byte) {
	if w.cut {
		if _, err := w.out.Write([]byte{'\n'}); err != nil {
			return text
		}
		w.cut = false
	}
	for {
		n, err := w.out.Write(text)
		if n > 0 {
			w.cut, text = text[n-1] != '\n' && err != nil, text[n:]
		}
		if !errors.Is(err, syscall.EAGAIN) {
			return text
		}
		time.Sleep(pause) // another process has made the shared descriptor non-blocking
	}
}

// warning returns the line that stands for missing ones.
func warning(missing uint64, isJSON bool) []byte {
	var line bytes.Buffer
	var h slog.Handler = slog.NewTextHandler(&line, nil)
	if isJSON {
		h = slog.NewJSONHandler(&line, nil)
	}
	slog.New(h).Warn("log lines were dropped: their output was full or closed, or was read too slowly", "lines", missing)
	return line.Bytes()
}
