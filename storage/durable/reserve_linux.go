//go:build !portable

package durable

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// reserve allocates blocks up to size, so that later writes cannot fail because the disk is
// full. If the file system does not support that, reserve only sets the length.
func reserve(f *os.File, size int64) error {
	err := retryEINTR(func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
	if errors.Is(err, unix.EOPNOTSUPP) {
		return f.Truncate(size)
	}
	return err
}

// syncData makes the contents of a file durable, and of its metadata only what is needed to read
// them.
func syncData(f *os.File) error {
	if err := retryEINTR(func() error { return unix.Fdatasync(int(f.Fd())) }); err != nil {
		return &os.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
	}
	return nil
}
