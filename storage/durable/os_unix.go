//go:build unix

package durable

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/storage/internal/fsync"
)

const lockName = "lock"

// Lock locks the directory for this process. If create is false, the lock file must exist, the
// lock is shared, and nothing is written.
func Lock(dir string, create bool) (*os.File, error) {
	path := filepath.Join(dir, lockName)
	flag, how := os.O_RDONLY, unix.LOCK_SH
	if create {
		flag, how = os.O_RDWR|os.O_CREATE, unix.LOCK_EX
	}
	f, err := os.OpenFile(path, flag, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	err = retryEINTR(func() error { return unix.Flock(int(f.Fd()), how|unix.LOCK_NB) })
	if err == nil {
		return f, nil
	}
	defer f.Close()
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	buf := make([]byte, 20)
	n, _ := f.ReadAt(buf, 0)
	if pid := strings.TrimSpace(string(buf[:n])); pid != "" {
		return nil, fmt.Errorf("lock %s: %w (pid %s)", dir, ErrLocked, pid)
	}
	return nil, fmt.Errorf("lock %s: %w", dir, ErrLocked)
}

// SyncDir makes creations, renames and deletions in a directory durable.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	defer d.Close()
	return fsync.File(d)
}

// FreeBytes returns how many bytes an unprivileged process may still write to the file system
// that holds path.
func FreeBytes(path string) (uint64, error) {
	var s unix.Statfs_t
	if err := retryEINTR(func() error { return unix.Statfs(path, &s) }); err != nil {
		return 0, fmt.Errorf("read free space of %s: %w", path, err)
	}
	return uint64(s.Bavail) * blockBytes(&s), nil
}

// TotalBytes returns the size of the file system that holds path, 0 if it is unknown.
func TotalBytes(path string) uint64 {
	var s unix.Statfs_t
	if retryEINTR(func() error { return unix.Statfs(path, &s) }) != nil {
		return 0
	}
	return uint64(s.Blocks) * blockBytes(&s)
}

// hasPlenty reports whether this 64-bit process may reserve plenty of addresses. "ulimit -v" may
// forbid it, and some small ARM computers have only 512 GiB.
var hasPlenty = sync.OnceValue(func() bool {
	bytes := int64(plenty)
	b, err := unix.Mmap(-1, 0, int(bytes), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANON)
	return err == nil && unix.Munmap(b) == nil
})
