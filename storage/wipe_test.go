package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

var secret = []byte("a secret text")

func filesWithSecret(t *testing.T, path string) (names []string) {
	for name, contents := range image(t, path) {
		if bytes.Contains(contents, secret) {
			names = append(names, name)
		}
	}
	return names
}

// TestWipeLog: one group deletes its oldest entries and another its newest, while a third keeps all and goes on.
func TestWipeLog(t *testing.T) {
	eachEngine(t, func(t *testing.T) {
		for seed := range uint64(12) {
			r, path := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
			d := openDirWith(t, path, Options{segmentBytes: 16 << 10})
			l := openTestLog(t, d)
			store := func(group uint32, text []byte) {
				last, _ := l.Group(group).LastIndex()
				data := bytes.Repeat(text, 1+r.IntN([]int{3, 3, 100, 2000}[r.IntN(4)]))
				must(t, l.Group(group).StoreLog(&raft.Log{Index: last + 1, Term: 1, Data: data}))
			}
			store(2, []byte("kept"))
			count := uint64(1 + r.IntN(200))
			for range count {
				store(1, secret)
				store(3, []byte("kept"))
			}
			store(1, []byte("kept"))
			store(2, secret)
			must(t, errors.Join(l.Group(1).DeleteRange(1, count), l.Group(2).DeleteRange(2, 2)))
			if len(filesWithSecret(t, path)) == 0 {
				t.Fatal("the file should still have the deleted entries")
			}
			var writer sync.WaitGroup
			writer.Go(func() {
				for i := range uint64(seed % 3 * 20) {
					if err := l.Group(3).StoreLogs(entries(count+1+i, 1, 1, 700)); err != nil {
						t.Error(err)
					}
				}
			})
			must(t, l.Wipe(t.Context()))
			writer.Wait()
			if names := filesWithSecret(t, path); len(names) > 0 {
				t.Fatalf("seed %d: %q still have deleted entries", seed, names)
			}
			dump := func(l *Log) string {
				return dumpGroup(t, l.Group(1)) + dumpGroup(t, l.Group(2)) + dumpGroup(t, l.Group(3))
			}
			if got, want := dump(openTestLog(t, openDir(t, lay(t, image(t, path))))), dump(l); got != want {
				t.Fatalf("seed %d: after a crash the log has\n%s\nwant\n%s", seed, got, want)
			}
		}
	})
}

// TestWipeState: a backup's copy has the deleted rows too, so the wipe waits for it.
func TestWipeState(t *testing.T) {
	s := stateWithParts(t, 1, 0, 1)
	must(t, s.Checkpoint(markerAt(2), func(r Rows) (err error) {
		for i := range 3000 {
			err = errors.Join(err, r.Put("b", fmt.Append(nil, i), bytes.Repeat([][]byte{secret, []byte("kept")}[i%2], 1+i%300)))
		}
		return err
	}))
	held, err := s.Copy(t.Context(), func(context.Context, uint64, int64) error { return nil })
	must(t, err)
	must(t, s.Checkpoint(markerAt(3), func(r Rows) (err error) {
		for i := 0; i < 3000; i += 2 {
			err = errors.Join(err, r.Delete("b", fmt.Append(nil, i)))
		}
		return err
	}))
	want := dumpState(t, s, "b")
	if names := filesWithSecret(t, s.dir.path); len(names) != 2 {
		t.Fatalf("%q have the deleted rows, want the file and its copy", names)
	}
	if err := s.Wipe(t.Context()); !errors.Is(err, ErrCopied) {
		t.Fatalf("while there is a copy: %v", err)
	}
	must(t, errors.Join(held.Close(), s.Wipe(t.Context())))
	if names := filesWithSecret(t, s.dir.path); len(names) > 0 {
		t.Fatalf("%q still have deleted rows", names)
	}
	if s = restartState(t, s); dumpState(t, s, "b") != want {
		t.Error("the wipe has changed the rows")
	}
	wantReadable(t, &s.stateReader, 0, 1)
}
