package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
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
	place   *Place // nil unless package storage has opened dir
	onFatal func(error)
	// beforeSync is called before a file is made durable.
	beforeSync func(file string)

	mu  sync.Mutex
	err error
}

// NewHealth returns the Health of the directory at dir. onFatal is called with the first
// failure, beforeSync before each transaction or file is made durable; both may be nil.
func NewHealth(dir string, onFatal func(error), beforeSync func(file string)) *Health {
	return &Health{dir: dir, place: placeOf(dir), onFatal: onFatal, beforeSync: beforeSync}
}

// Fail ends the use of the directory and returns the error that all later writes get. It also
// taints the directory, unless the failure is harmless, or the directory is not at its path any more.
func (h *Health) Fail(err error) error {
	displaced := h.place.Check()
	h.mu.Lock()
	if h.err != nil {
		defer h.mu.Unlock()
		return h.err
	}
	h.err = cmp.Or(displaced, fmt.Errorf("disk failed: %w", err))
	failed := h.err
	h.mu.Unlock()

	if displaced == nil && !isHarmless(err) {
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

// isHarmless reports whether a call failed for lack of space or of file descriptors, and was no fsync.
// Then the files are in a known state: the new data is missing, as after a crash, and the
// old data is unchanged. An fsync can also fail for lack of space on some file systems, but it leaves
// as much doubt as any other failed fsync.
//
// A signal that interrupts an fsync drops no data either. bbolt does not repeat the call, and gives
// up its transaction.
func isHarmless(err error) bool {
	if errors.Is(err, syscall.EINTR) || cannotGrow(err) {
		return true
	}
	if at, ok := errors.AsType[*os.LinkError](err); ok { // a rename
		return isOutOfSpace(at.Err)
	}
	if at, ok := errors.AsType[*fs.PathError](err); ok {
		return slices.Contains([]string{"open", "mkdir", "write", "truncate"}, at.Op) && (isOutOfSpace(at.Err) || isOutOfDescriptors(at.Err))
	}
	return errors.Is(err, syscall.EFBIG) // a bare ENOSPC is from bbolt's fdatasync
}

// spaceErrors are those of a full disk, a quota, and a limit for the size of a file, such as "ulimit -f".
var spaceErrors = []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG}

func isOutOfSpace(err error) bool {
	return slices.ContainsFunc(spaceErrors, func(e error) bool { return errors.Is(err, e) })
}

// cannotGrow reports whether bbolt found no space for a longer file, or no addresses to map it. It has then written
// nothing of the transaction. It passes on only the text of these errors.
func cannotGrow(err error) bool {
	text := err.Error()
	endsWith := func(e error) bool { return strings.HasSuffix(text, e.Error()) }
	return strings.Contains(text, "file resize error: ") && slices.ContainsFunc(spaceErrors, endsWith) ||
		strings.Contains(text, "mmap allocate error: ") && endsWith(syscall.ENOMEM)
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
	if isOutOfSpace(err) || cannotGrow(err) || isOutOfDescriptors(err) {
		return err
	}
	return h.Fail(err)
}

// ReplaceFile calls the function ReplaceFile for a file of the directory.
func (h *Health) ReplaceFile(open OpenFunc, path string, contents []byte) error {
	h.notifySync(filepath.Base(path))
	return ReplaceFile(open, path, contents)
}
