package storage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// smallDisk returns a directory on a disk of its own.
func smallDisk(t *testing.T, size string) string {
	path := t.TempDir()
	if err := unix.Mount("none", path, "tmpfs", 0, "size="+size); err != nil {
		t.Skip("a file system of its own needs the right to mount: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(path, unix.MNT_DETACH) })
	return path
}

// fillUpTo leaves so many bytes free.
func fillUpTo(t *testing.T, path string, free int) {
	have, err := FreeBytes(path)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(path, "filler"), make([]byte, int(have)-free), 0o600))
}

func putMuch(r Rows) error {
	for i := range byte(80) {
		if err := r.Put("a", []byte{i + 1}, bytes.Repeat([]byte{i}, 100_000)); err != nil {
			return err
		}
	}
	return nil
}

// TestCopiesLeaveSpace: a node whose disk is nearly full sends a shard's state to another one, or receives one. The
// copy must not take the last bytes, which all other shards of the node need: the process would end.
func TestCopiesLeaveSpace(t *testing.T) {
	for _, receives := range []bool{false, true} {
		path := smallDisk(t, "40m")
		var fatal error
		d := openDirWith(t, path, Options{SpareBytes: 4 << 20, OnFatal: func(err error) { fatal = err }})
		g := openTestLog(t, d).Group(1)
		s := openTestState(t, d, 4)
		from := s
		if receives {
			from = openTestState(t, openDir(t, t.TempDir()), 4)
		}
		must(t, from.Checkpoint(markerAt(7), putMuch))
		size, _ := from.Usage()
		fillUpTo(t, path, int(size)+1<<20)

		_, r, err := from.SnapshotStore().Open(snapshotID(markerAt(7)))
		must(t, err)
		sink := createSink(s, markerAt(7))
		buf := make([]byte, 32<<10)
		for err == nil {
			var n int
			if n, err = r.Read(buf); receives && err == nil {
				_, err = sink.Write(buf[:n])
			}
		}
		// The rest of the node goes on meanwhile.
		if err := g.StoreLogs(entries(1, 3, 4, 1<<20)); err != nil || fatal != nil {
			t.Errorf("receives %v: the node has ended: %v, %v", receives, err, fatal)
		}
		if !errors.Is(err, unix.ENOSPC) {
			t.Errorf("receives %v: the copy ended with %v", receives, err)
		}
		must(t, r.Close())
		must(t, sink.Cancel())
		_ = d.Close()
	}
}
