package storage

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/storage/durable"
)

// endLosses returns copies of a file that lack its end in various ways, by name.
func endLosses(good []byte) map[string][]byte {
	all := map[string][]byte{}
	used := len(bytes.TrimRight(good, "\x00"))
	zero := func(from, to int) {
		b := bytes.Clone(good)
		clear(b[max(from, 0):min(to, len(b))])
		all[fmt.Sprintf("zeros from %d to %d", from, to)] = b
	}
	for _, size := range []int{512, durable.PageBytes, 3 * durable.PageBytes} {
		last := (used - 1) / size * size
		zero(used-size, used)
		zero(last, last+size)
		zero(last-size, last)
		zero(0, size)
		zero(size, 2*size)
		for _, end := range []int{used - size, last, len(good) - size} {
			all[fmt.Sprintf("cut at %d", end)] = good[:max(end, 0)]
		}
	}
	return all
}

// tryEndLosses opens each of the endLosses of the log. It must be refused, or be whole.
func tryEndLosses(t *testing.T, files map[string][]byte, want string) {
	t.Helper()
	refused := 0
	for name, b := range endLosses(files[logFile()]) {
		path := lay(t, map[string][]byte{identityName: files[identityName], "lock": nil, logFile(): b})
		found := problems(t, path)
		d := openDir(t, path)
		l, err := d.OpenLog(LogOptions{})
		var bad *BadDiskError
		switch {
		case errors.As(err, &bad) && len(found) > 0 && strings.HasPrefix(found[0], logFile()):
			refused++
		case err != nil || len(found) > 0:
			t.Errorf("%s: Verify says %q, opening %v", name, found, err)
		case dumpGroup(t, l.Group(1)) != want:
			last, _ := l.Group(1).LastIndex()
			t.Errorf("%s: the log opens, and ends at entry %d", name, last)
		}
		must(t, d.Close())
	}
	if refused == 0 {
		t.Error("nothing was refused")
	}
}

// TestLostEndAfterKill: the process ends right after a commit, and then the disk loses a sector, a
// block, a segment or the end of the file.
//
//test:norace
func TestLostEndAfterKill(t *testing.T) {
	eachEngine(t, func(t *testing.T) {
		for _, size := range []int{150, 3000} { // many commits in a sector; a commit in two segments
			path := t.TempDir()
			var files map[string][]byte
			commits := 0
			l, err := openDirWith(t, path, Options{segmentBytes: 8 << 10}).OpenLog(LogOptions{Engine: testEngine, OnCommit: func(time.Duration) {
				if commits++; commits == 40 { // nobody has been told yet
					files = image(t, path)
				}
			}})
			must(t, err)
			for i := range uint64(40) {
				must(t, l.Group(1).StoreLogs(entries(i+1, 1, 1, size)))
			}
			tryEndLosses(t, files, dumpGroup(t, l.Group(1)))
		}
	})
}

// TestLostEndAfterPowerCut: a log that has been quiet for a second has its end on the disk. That
// takes one flush more, however many commits there were and however long it stays quiet.
//
//test:short
func TestLostEndAfterPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer func(was LogEngine) { testEngine = was }(testEngine)
		testEngine = EngineSegments
		path := t.TempDir()
		var mu sync.Mutex
		var flushed map[string][]byte
		flushes := 0
		l := openTestLog(t, openDirWith(t, path, Options{segmentBytes: 8 << 10, BeforeSync: func(file string) {
			mu.Lock()
			defer mu.Unlock()
			if filepath.Base(file) == segmentsName {
				flushed = image(t, path)
				flushes++
			}
		}}))
		expect := func(want int) {
			t.Helper()
			mu.Lock()
			defer mu.Unlock()
			if flushes != want {
				t.Errorf("%d flushes, want %d", flushes, want)
			}
			flushes = 0
		}
		expect(1) // of what was read
		for i := range uint64(40) {
			time.Sleep(900 * time.Millisecond)
			must(t, l.Group(1).StoreLogs(entries(i+1, 1, 1, 150)))
		}
		expect(40)
		time.Sleep(1100 * time.Millisecond)
		expect(1)
		time.Sleep(time.Hour)
		expect(0)
		tryEndLosses(t, flushed, dumpGroup(t, l.Group(1)))
	})
}
