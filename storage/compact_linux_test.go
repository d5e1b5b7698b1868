package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/storage/durable"
)

func blocks(t testing.TB, path string) int64 {
	t.Helper()
	var st unix.Stat_t
	must(t, unix.Stat(path, &st))
	return st.Blocks * 512
}

// A state that was large and is small again gives its space back, and a crash at
// any step leaves a file that holds all.
//
//test:norace
func TestCompact(t *testing.T) {
	skipIfShort(t)
	path := t.TempDir()
	var images []map[string][]byte
	d := openDirWith(t, path, Options{step: func(s string) {
		if strings.HasPrefix(s, "compact") {
			images = append(images, image(t, path))
		}
	}})
	s := openTestState(t, d, 4)
	fillState(t, s, 1, 2500, 0)
	fillState(t, s, 2, 1700, 2500)
	file := filepath.Join(path, stateName(4))
	before, disk := dumpState(t, s, "a", "at"), blocks(t, file)
	size, free := s.Usage()
	if size < 25<<20 || free < size/4 {
		t.Fatalf("%d of %d bytes are free", free, size)
	}
	must(t, s.Compact(t.Context()))
	images = append(images, image(t, path))

	if got := dumpState(t, s, "a", "at"); got != before {
		t.Fatal("the rows have changed")
	}
	if now := blocks(t, file); now > disk-int64(free)*9/10 {
		t.Errorf("takes %d bytes of the disk, took %d with %d free", now, disk, free)
	}
	if size, free := s.Usage(); free > size/10 {
		t.Errorf("%d of %d bytes are free", free, size)
	}
	fillState(t, s, 3, 10, 1700) // it goes on
	must(t, d.Close())
	after := openTestState(t, openDir(t, path), 4)
	if m, _ := after.Marker(); m.Index != 3 {
		t.Errorf("the marker is at %d", m.Index)
	}

	if len(images) < 5 {
		t.Fatalf("%d steps", len(images))
	}
	for i, files := range images {
		path := lay(t, files)
		d := openDir(t, path)
		s := openTestState(t, d, 4)
		if dumpState(t, s, "a", "at") != before {
			t.Errorf("step %d: the rows have changed", i)
		}
		if left, _ := filepath.Glob(filepath.Join(path, "*"+durable.TmpInfix+"*")); len(left) > 0 {
			t.Errorf("step %d: %v is left", i, left)
		}
		fillState(t, s, 3, 10, 1700)
		must(t, d.Close())
	}
}

// What comes while the rows are copied is not lost: the copy is.
func TestCompactBesideACheckpoint(t *testing.T) {
	path := t.TempDir()
	var s *StateFile
	var during func()
	d := openDirWith(t, path, Options{step: func(name string) {
		if f := during; f != nil && name == "compact copied" {
			during = nil
			f()
		}
	}})
	s = openTestState(t, d, 4)
	fillState(t, s, 1, 50, 0)
	donor := openTestState(t, openDir(t, t.TempDir()), 4)
	fillState(t, donor, 9, 5, 0)
	ctx, cancel := context.WithCancel(t.Context())
	for _, tt := range []struct {
		name   string
		during func()
		want   error
	}{
		{"checkpoint", func() { fillState(t, s, 2, 60, 50) }, ErrMovedOn},
		{"given up", cancel, context.Canceled},
	} {
		during = tt.during
		if err := s.Compact(ctx); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
	must(t, sendInstall(donor, s, markerAt(9)))
	must(t, s.Compact(t.Context()))
	if got := dumpState(t, s, "a", "at"); got != dumpState(t, donor, "a", "at") {
		t.Error("not what was installed")
	}
	if left, _ := filepath.Glob(filepath.Join(path, "*"+durable.TmpInfix+"*")); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
	must(t, s.Close())
	if err := s.Compact(t.Context()); !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
}

// A disk without space for the copy costs the copy.
//
//test:norace
func TestNoSpaceToCompact(t *testing.T) {
	skipIfShort(t)
	path := t.TempDir()
	if err := unix.Mount("none", path, "tmpfs", 0, "size=64m"); err != nil {
		t.Skip("a file system of its own needs the right to mount: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, unix.MNT_DETACH) })
	d := openDir(t, path)
	s := openTestState(t, d, 4)
	fillState(t, s, 1, 4000, 0)
	before := dumpState(t, s, "a", "at")
	if err := s.Compact(t.Context()); !errors.Is(err, unix.ENOSPC) || d.Failed() != nil {
		t.Fatal(err, d.Failed())
	}
	if dumpState(t, s, "a", "at") != before {
		t.Error("the rows have changed")
	}
	fillState(t, s, 2, 10, 4000)
	must(t, s.Compact(t.Context()))
	must(t, d.Close())
	must(t, Verify(path, func(file, problem string) { t.Error(file, problem) }))
}

// TestNoSpaceForLargeCheckpoint: a large checkpoint is one transaction if the disk has no space for a
// second file. If that space is gone before the file is complete, the next checkpoint has all of it.
//
//test:norace
func TestNoSpaceForLargeCheckpoint(t *testing.T) {
	skipIfShort(t)
	path := t.TempDir()
	if err := unix.Mount("none", path, "tmpfs", 0, "size=64m"); err != nil {
		t.Skip("a file system of its own needs the right to mount: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, unix.MNT_DETACH) })
	filler, fill, rewritten := filepath.Join(path, "filler"), false, false
	d := openDirWith(t, path, Options{step: func(name string) {
		if fill && name == "compact copied" {
			free, err := FreeBytes(path)
			must(t, err)
			must(t, os.WriteFile(filler, make([]byte, free), 0o600))
		}
		rewritten = rewritten || name == "checkpoint before rename"
	}})
	s := openTestState(t, d, 4)
	fillState(t, s, 1, 1500, 0)
	before := dumpState(t, s, "a", "at")
	s.maxTxBytes, fill = 1<<20, true
	err := s.Checkpoint(markerAt(2), func(r Rows) error {
		for i := range 1000 {
			if err := r.Put("a", fmt.Appendf(nil, "%05d", i), bytes.Repeat([]byte{2}, 9000)); err != nil {
				return err
			}
		}
		return nil
	})
	if !errors.Is(err, unix.ENOSPC) || d.Failed() != nil || dumpState(t, s, "a", "at") != before {
		t.Fatal(err, d.Failed())
	}
	fill = false
	must(t, os.WriteFile(filler, make([]byte, 30<<20), 0o600))
	fillState(t, s, 2, 1000, 1500)
	if rewritten {
		t.Error("there was space for a second file")
	}
	must(t, os.Remove(filler))
	fillState(t, s, 3, 1000, 1000)
	if !rewritten {
		t.Error("not in a new file")
	}
	must(t, d.Close())
	must(t, Verify(path, func(file, problem string) { t.Error(file, problem) }))
}

// An fsync of the copy that fails is one of a disk that cannot be trusted.
//
//test:norace
func TestCompactOnAFailingDisk(t *testing.T) {
	skipIfShort(t)
	b := &breaker{files: make(map[string]*os.File)}
	copied := ""
	d := openDirWith(t, t.TempDir(), Options{OpenFile: func(name string, flag int, perm os.FileMode) (*os.File, error) {
		copied = filepath.Base(name)
		return b.open(name, flag, perm)
	}, step: func(s string) {
		if s == "compact copied" {
			b.breakFile(t, copied, "/dev/null")
		}
	}})
	s := openTestState(t, d, 4)
	fillState(t, s, 1, 5000, 0) // more than one step
	if err := s.Compact(t.Context()); err == nil || d.Failed() == nil {
		t.Fatal(err, d.Failed())
	}
}
