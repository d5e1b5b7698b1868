package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/shoalmq/shoal/storage/internal/fsync"
)

const TaintName = "tainted"

// Health remembers the first failure of a directory, and also records it on the disk if that
// works.
type Health struct {
	dir     string
	onFatal func(error)
	// beforeSync is called before a file is made durable.
	beforeSync func(file string)

	mu  sync.Mutex
	err error
}

// NewHealth returns the Health of the directory at dir. onFatal is called with the first
// failure, beforeSync before each transaction or file is made durable; both may be nil.
func NewHealth(dir string, onFatal func(error), beforeSync func(file string)) *Health {
	return &Health{dir: dir, onFatal: onFatal, beforeSync: beforeSync}
}

// Fail ends the use of the directory and returns the error that all later writes get. It also
// taints the directory, unless the failure is harmless.
func (h *Health) Fail(err error) error {
	h.mu.Lock()
	if h.err != nil {
		defer h.mu.Unlock()
		return h.err
	}
	h.err = fmt.Errorf("disk failed: %w", err)
	failed := h.err
	h.mu.Unlock()

	if !isHarmless(err) {
		WriteTaint(h.dir, failed.Error())
	}
	if h.onFatal != nil {
		h.onFatal(failed)
	}
	return failed
}

// notifySync is called before a file is made durable.
func (h *Health) notifySync(file string) {
	if h.beforeSync != nil {
		h.beforeSync(file)
	}
}

// isHarmless reports whether a write or the creation of a file failed for lack of space or of file
// descriptors. Then the files are in a known state: the new data is missing, as after a crash, and the
// old data is unchanged. An fsync can also fail for lack of space on some file systems, but it leaves
// as much doubt as any other failed fsync.
//
// A signal that interrupts an fsync drops no data either. bbolt does not repeat the call, and gives
// up its transaction.
func isHarmless(err error) bool {
	if errors.Is(err, syscall.EINTR) || isTooLarge(err) {
		return true
	}
	var at *fs.PathError
	return errors.As(err, &at) && (at.Op == "write" || at.Op == "open") && (isDiskFull(at.Err) || isOutOfDescriptors(at.Err))
}

func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// isTooLarge reports whether a file could not grow because of a limit for its size, such as "ulimit -f".
// That is a lack of space too.
func isTooLarge(err error) bool {
	if at := (*fs.PathError)(nil); errors.As(err, &at) {
		return (at.Op == "write" || at.Op == "truncate") && errors.Is(err, syscall.EFBIG)
	}
	text := err.Error() // bbolt passes on only the text
	return errors.Is(err, syscall.EFBIG) || strings.Contains(text, "file resize error: ") && strings.HasSuffix(text, syscall.EFBIG.Error())
}

// isOutOfDescriptors reports whether a file could not be opened because too many are open, for example the
// connections of clients.
func isOutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// Check returns the first failure, or nil.
func (h *Health) Check() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}

// WriteTaint marks the directory as tainted, as far as a failing disk allows it.
func WriteTaint(dir, reason string) {
	f, err := os.OpenFile(filepath.Join(dir, TaintName), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return
	}
	_, _ = f.WriteString(reason + "\n")
	_ = fsync.File(f)
	_ = f.Close()
	_ = SyncDir(dir)
}

// ReadTaint returns why the directory is tainted, or "".
func ReadTaint(dir string) string {
	b, err := os.ReadFile(filepath.Join(dir, TaintName))
	switch {
	case os.IsNotExist(err):
		return ""
	case err != nil || len(b) == 0:
		return "an earlier write failed"
	}
	return string(b[:min(len(b), 1000)])
}

// CopyFailed handles a failed write to a copy. If the disk is full, or no file can be opened, only the
// copy is lost. Any other error ends the use of the disk.
func (h *Health) CopyFailed(err error) error {
	if isDiskFull(err) || isTooLarge(err) || isOutOfDescriptors(err) {
		return err
	}
	return h.Fail(err)
}

// ReplaceFile calls the function ReplaceFile for a file of the directory.
func (h *Health) ReplaceFile(open OpenFunc, path string, contents []byte) error {
	h.notifySync(filepath.Base(path))
	return ReplaceFile(open, path, contents)
}
