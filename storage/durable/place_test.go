package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func openTestPlace(t *testing.T, path string) *Place {
	p, err := OpenPlace(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func TestFailedStatProvesNothing(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "log"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p := openTestPlace(t, dir)
	p.Watch("log")
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.EACCES, syscall.ENOMEM, syscall.ESTALE, syscall.ENOENT} {
		p.stat = func(path string) (fs.FileInfo, error) { return nil, &fs.PathError{Op: "stat", Path: path, Err: errno} }
		if err := p.Check(); errors.Is(err, ErrDisplaced) != (errno == syscall.ENOENT) {
			t.Errorf("%v: %v", errno, err)
		}
	}
}

// A start follows symbolic links as they are then.
func TestLinkToAnotherDirectory(t *testing.T) {
	link := filepath.Join(t.TempDir(), "data")
	if err := os.Symlink(t.TempDir(), link); err != nil {
		t.Fatal(err)
	}
	p := openTestPlace(t, link)
	if err := errors.Join(p.Check(), os.Remove(link), os.Symlink(t.TempDir(), link)); err != nil {
		t.Fatal(err)
	}
	if err := placeOf(link + "/").Check(); !errors.Is(err, ErrDisplaced) {
		t.Errorf("got %v", err)
	}
}
