package durable

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/storage/storagetest"
)

// smallLog is a log whose commits fit into the head. Each is its serial number, repeated.
type smallLog struct {
	*serialLog
	count int
}

func newSmallLog(t *testing.T, inHead bool) *smallLog {
	l := &smallLog{serialLog: newSerialLog(t, 16)}
	if inHead {
		l.AllowCommitsInHead()
	}
	return l
}

func smallBody(serial int) []byte { return bytes.Repeat([]byte{byte(serial)}, 100+serial%7*150) }

func (l *smallLog) add(t *testing.T) {
	t.Helper()
	l.count++
	must(t, l.Commit(append(make([]byte, CommitHeader), smallBody(l.count)...)))
}

// readSmall returns the log in file, and how many small commits it has.
func readSmall(t *testing.T, path string, file []byte) (s *Segments, count int, err error) {
	t.Helper()
	must(t, os.WriteFile(path, file, 0o600))
	count = -1
	s, err = ReadSegments(path, "disk", func(_ int64, body []byte) error {
		if count++; count > 0 && !bytes.Equal(body, smallBody(count)) {
			t.Fatalf("commit %d differs", count)
		}
		return nil
	})
	return s, count, err
}

// TestOnePageForEachCommit: the flush of a small commit writes one page, and one more where it crosses into the next.
func TestOnePageForEachCommit(t *testing.T) {
	const commits = 80
	for inHead, each := range map[bool]int{true: 1, false: 2} {
		l, pages := newSmallLog(t, inHead), 0
		from := l.next
		for range commits {
			before := l.written
			l.add(t)
			for at := 0; at < len(before); at += PageBytes {
				if !bytes.Equal(before[at:at+PageBytes], l.written[at:at+PageBytes]) {
					pages++
				}
			}
		}
		if crossed := int(l.next/PageBytes - from/PageBytes); pages < each*commits-1 || pages > each*commits+crossed {
			t.Errorf("in the head %v: %d pages for %d commits, of which %d cross a border", inHead, pages, commits, crossed)
		}
	}
}

// TestLostPageOfSmallCommits: a page or a sector that is lost never takes a reported commit with it unnoticed. After a
// loss of power, the last one is the exception.
func TestLostPageOfSmallCommits(t *testing.T) {
	l, path, refused := newSmallLog(t, true), t.TempDir()+"/copy", 0
	for range 20 {
		l.add(t)
		cached, err := os.ReadFile(l.path)
		must(t, err)
		last := int(l.offset(l.slots[0]) + l.next - 1)
		for mayLose, file := range [][]byte{cached, l.written} {
			for _, lost := range [][2]int{{0, PageBytes}, {headHeld, 512}, {last &^ 511, 512}, {last &^ (PageBytes - 1), PageBytes}, {PageBytes, len(file) - PageBytes}} {
				damaged := slices.Clone(file)
				clear(damaged[lost[0]:][:lost[1]])
				s, count, err := readSmall(t, path, damaged)
				if bad := (*BadDiskError)(nil); errors.As(err, &bad) {
					refused++
					continue
				}
				if err != nil || count < l.count-mayLose {
					t.Fatalf("without %v, the log has %d of %d commits: %v", lost, count, l.count, err)
				}
				must(t, s.Close())
			}
		}
	}
	if refused == 0 {
		t.Error("nothing was refused")
	}
}

// TestTornSmallCommits: whichever sectors a loss of power leaves, and however often, no reported commit is lost.
func TestTornSmallCommits(t *testing.T) {
	held := 0
	for seed := range uint64(20) {
		r, l := rand.New(rand.NewPCG(seed, 8)), newSmallLog(t, true)
		for l.count < 200 {
			for range r.IntN(4) {
				l.add(t)
			}
			durable := l.written
			l.add(t)
			must(t, l.f.Close())
			torn, whole := storagetest.Tear(r, durable, l.written)
			s, count, err := readSmall(t, l.path, torn)
			if err != nil || count < l.count-1 || whole && count < l.count {
				t.Fatalf("seed %d: the log has %d commits, and %d were written: %v", seed, count, l.count, err)
			}
			held += min(len(s.held.bytes), 1)
			must(t, s.Start(l.health, os.OpenFile, 0))
			s.AllowCommitsInHead()
			l.Segments, l.count = s, count
		}
	}
	if held < 100 {
		t.Errorf("only %d starts found a commit in the head", held)
	}
}
