package durable

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlocksAreCountedInFrsize(t *testing.T) {
	for want, s := range map[uint64]unix.Statfs_t{4096: {Bsize: 1 << 20, Frsize: 4096}, 1024: {Bsize: 1024}} {
		if got := blockBytes(&s); got != want {
			t.Errorf("Bsize %d, Frsize %d: blocks of %d bytes", s.Bsize, s.Frsize, got)
		}
	}
}

// TestOnlyEINTRIsRepeated: a second fsync after a failed one would prove nothing.
func TestOnlyEINTRIsRepeated(t *testing.T) {
	results := []error{unix.EINTR, fmt.Errorf("lock: %w", unix.EINTR), unix.EIO, nil}
	err := retryEINTR(func() (err error) {
		err, results = results[0], results[1:]
		return err
	})
	if err != unix.EIO {
		t.Errorf("got %v", err)
	}
}

// TestInterruptedCommitIsNotMarked: the process ends, and can start again with the same disk.
func TestInterruptedCommitIsNotMarked(t *testing.T) {
	dir := t.TempDir()
	h := NewHealth(dir, nil, nil)
	if h.Fail(fmt.Errorf("write state-1.db: %w", unix.EINTR)); h.Check() == nil || ReadTaint(dir) != "" {
		t.Errorf("%v, and the mark %q", h.Check(), ReadTaint(dir))
	}
}
