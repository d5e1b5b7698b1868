package logqueue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

var dropWarning = regexp.MustCompile(`level=WARN msg="log lines were dropped.* lines=(\d+)$`)

func writeNumbers(w io.Writer, count int) {
	for i := range count {
		fmt.Fprintf(w, "%0999d\n", i)
	}
}

// expectNumbers checks that each of the lines of writeNumbers is there in order, or that a warning in
// its place counts it. The last one must be there.
func expectNumbers(t *testing.T, w *Writer, text string, count int) {
	t.Helper()
	next, missing := 0, 0
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		if m := dropWarning.FindStringSubmatch(line); m != nil {
			n, _ := strconv.Atoi(m[1])
			next, missing = next+n, missing+n
			continue
		}
		if n, err := strconv.Atoi(line); err != nil || n != next {
			t.Fatalf("got line %d, %v; want %d", n, err, next)
		}
		next++
	}
	if next != count || uint64(missing) != w.Dropped() || !strings.HasSuffix(text, fmt.Sprintln(count-1)) {
		t.Errorf("%d of %d lines are accounted for; warnings count %d, Dropped %d", next, count, missing, w.Dropped())
	}
}

func TestOutputThatBlocks(t *testing.T) {
	for count, drops := range map[int]bool{1000: false, 10000: true} {
		synctest.Test(t, func(t *testing.T) {
			var got bytes.Buffer
			reads := make(chan struct{})
			w := New(writerFunc(func(p []byte) (int, error) { <-reads; return got.Write(p) }))
			writeNumbers(w, count)
			close(reads)
			w.Flush()
			expectNumbers(t, w, got.String(), count)
			if w.Dropped() > 0 != drops {
				t.Errorf("%d of %d lines are dropped", w.Dropped(), count)
			}
		})
	}
}

func TestFlushPrefersLastLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		w := New(writerFunc(func(p []byte) (int, error) { time.Sleep(70 * time.Millisecond); return got.Write(p) }))
		writeNumbers(w, 1000)
		w.Flush()
		expectNumbers(t, w, got.String(), 1000)
	})
}

func TestFlushGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, out := io.Pipe()
		defer r.Close()
		w, start := New(out), time.Now()
		writeNumbers(w, 1)
		w.Flush()
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("Flush took %v", took)
		}
	})
}

// TestOutputThatFails: a disk fills up in the middle of a line, and has room again later.
func TestOutputThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		room, again := 10, true
		w := New(writerFunc(func(p []byte) (int, error) {
			if again = !again; !again && len(p) > 1 {
				return 0, syscall.EAGAIN
			}
			n, _ := got.Write(p[:min(len(p), room)])
			if room -= n; n < len(p) {
				return n, syscall.ENOSPC
			}
			return n, nil
		}))
		for i := range 5 {
			if i == 4 {
				room = 1000
			}
			fmt.Fprintf(w, "{\"n\":%d}\n", i)
			w.Flush()
		}
		lines := strings.Split(got.String(), "\n")
		var warning struct{ Lines int }
		if len(lines) != 5 || lines[0] != `{"n":0}` || json.Unmarshal([]byte(lines[2]), &warning) != nil || warning.Lines != 3 || lines[3] != `{"n":4}` {
			t.Errorf("the output has\n%s", &got)
		}
	})
}
