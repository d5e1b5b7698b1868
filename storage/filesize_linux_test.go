package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/storage/durable"
)

// A file that reaches "ulimit -f" ends the process, but the next one may use the directory. These
// are the errors of a write, of fallocate, and of bbolt when it grows a file or, at "ulimit -v", its map.
func TestFileSizeLimitTaintsNothing(t *testing.T) {
	of := func(op string) error { return &fs.PathError{Op: op, Path: "a", Err: unix.EFBIG} }
	for err, taints := range map[error]bool{
		of("write"):                           false,
		fmt.Errorf("reserve: %w", unix.EFBIG): false,
		errors.New("file resize error: " + of("truncate").Error()):       false,
		errors.New("mmap allocate error: " + unix.ENOMEM.Error()):        false,
		errors.New("file resize error: truncate a: " + unix.EIO.Error()): true,
		of("fdatasync"): true,
		errors.New("file sync error: " + of("sync").Error()): true,
	} {
		dir := t.TempDir()
		if failed := durable.NewHealth(dir, nil, nil).Fail(err); failed == nil || durable.ReadTaint(dir) != "" != taints {
			t.Errorf("%v: the taint is %q", failed, durable.ReadTaint(dir))
		}
	}
}
