package storage

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"
)

// TestCopyState: a copy keeps the rows of its checkpoint, also when the state file has changed or is
// closed. Nothing is left of it when it is closed, or was never complete.
func TestCopyState(t *testing.T) {
	path := t.TempDir()
	s := openTestState(t, openDir(t, path), 4)
	copies := func() int {
		files, err := filepath.Glob(filepath.Join(path, stateName(4)+"?*"))
		must(t, err)
		return len(files)
	}
	fixed := func(context.Context, uint64, int64) error { return nil }
	if _, err := s.Copy(t.Context(), fixed); !errors.Is(err, ErrNoCheckpoint) {
		t.Errorf("a copy of nothing: %v", err)
	}
	big := bytes.Repeat([]byte("0123456789"), 100_000)
	must(t, s.Checkpoint(markerAt(10), func(r Rows) error {
		must(t, r.Put("a", []byte("k1"), []byte("v1")))
		return r.Put("a", []byte("k2"), big)
	}))
	var index uint64
	var size int64
	c, err := s.Copy(t.Context(), func(_ context.Context, at uint64, bytes int64) error {
		index, size = at, bytes
		return nil
	})
	must(t, err)
	if index != 10 || c.Index != 10 || size < int64(len(big)) {
		t.Errorf("the copy is at %d, %d, and has %d bytes", index, c.Index, size)
	}
	must(t, s.Checkpoint(markerAt(20), func(r Rows) error { return r.Put("a", []byte("k1"), []byte("v2")) }))

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	refused := errors.New("refused")
	if _, err := s.Copy(t.Context(), func(context.Context, uint64, int64) error { return refused }); !errors.Is(err, refused) {
		t.Errorf("a copy that was refused: %v", err)
	}
	if _, err := s.Copy(cancelled, fixed); !errors.Is(err, context.Canceled) {
		t.Errorf("a copy that was cancelled: %v", err)
	}

	must(t, s.Close())
	got := map[string]int{}
	must(t, c.Scan("a", func(k, v []byte) error {
		got[string(k)] = len(v)
		return nil
	}))
	if v, err := c.Read("a", []byte("k1")); err != nil || string(v) != "v1" || got["k2"] != len(big) {
		t.Errorf("the copy has k1=%s, %v: %v", v, got, err)
	}
	must(t, c.Close())
	must(t, c.Close())
	if _, err := c.Read("a", []byte("k1")); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed copy: %v", err)
	}
	if n := copies(); n > 0 {
		t.Errorf("%d files are left", n)
	}
}

// TestCompactDuringCopy: compaction does not wait for a copy, because readers and checkpoints would
// have to wait with it.
func TestCompactDuringCopy(t *testing.T) {
	s := openTestState(t, openDir(t, t.TempDir()), 4)
	must(t, s.Checkpoint(markerAt(10), func(r Rows) error { return r.Put("a", []byte("k"), []byte("v")) }))
	c, err := s.Copy(t.Context(), func(context.Context, uint64, int64) error {
		ended := make(chan error, 1)
		go func() { ended <- s.Compact(t.Context()) }()
		select {
		case err := <-ended:
			if !errors.Is(err, ErrMovedOn) {
				t.Errorf("compaction: %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("compaction waits for the copy")
		}
		return nil
	})
	must(t, err)
	must(t, c.Close())
	must(t, s.Compact(t.Context()))
}

// TestInstallDuringCopy: a copy may take hours. It ends when the file must be replaced, because
// nobody could read the state otherwise. The same holds for a file that needs more addresses.
func TestInstallDuringCopy(t *testing.T) {
	put := func(s *StateFile, index uint64, v string) error {
		return s.Checkpoint(markerAt(index), func(r Rows) error {
			must(t, r.Put("a", []byte("k"), []byte(v)))
			return r.Put("a", []byte("long"), make([]byte, 100_000))
		})
	}
	for name, replace := range map[string]func(t *testing.T, s *StateFile) error{
		"install": func(t *testing.T, s *StateFile) error {
			from := openTestState(t, openDir(t, t.TempDir()), 4)
			must(t, put(from, 20, "new"))
			return sendInstall(from, s, markerAt(20))
		},
		"large checkpoint": func(_ *testing.T, s *StateFile) error {
			s.maxTxBytes = 0
			return put(s, 20, "new")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openTestState(t, openDir(t, t.TempDir()), 4)
			must(t, put(s, 10, "old"))
			replaced := make(chan error, 1)
			_, err := s.Copy(t.Context(), func(ctx context.Context, _ uint64, _ int64) error {
				go func() { replaced <- replace(t, s) }()
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(time.Minute):
					return errors.New("the copy does not end")
				}
			})
			if !errors.Is(err, ErrInTheWay) {
				t.Errorf("the copy: %v", err)
			}
			must(t, <-replaced)
			if v, err := s.Read("a", []byte("k")); err != nil || string(v) != "new" {
				t.Errorf("the state has %q: %v", v, err)
			}
		})
	}
}
