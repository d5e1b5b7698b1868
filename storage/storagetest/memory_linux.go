package storagetest

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// shared is an in-memory file system that every Linux has.
const shared = "/dev/shm"

// hasRoom reports whether shared is a writable file system in memory, with more space than
// all data directories of a test run need.
func hasRoom() bool {
	const least = 2 << 30
	var fs unix.Statfs_t
	if unix.Statfs(shared, &fs) != nil || fs.Type != unix.TMPFS_MAGIC || fs.Bavail*uint64(fs.Frsize) < least {
		return false
	}
	return unix.Access(shared, unix.W_OK) == nil && availableBytes() >= 2*least
}

// availableBytes returns how much memory is available without swapping, or 0 if that is
// unknown.
func availableBytes() (bytes uint64) {
	f, err := os.Open("/proc/meminfo")
	if err != nil {
		return 0
	}
	defer f.Close()
	for {
		var key string
		var kib uint64
		if n, err := fmt.Fscanf(f, "%s %d kB\n", &key, &kib); n < 2 || err != nil {
			return 0
		}
		if key == "MemAvailable:" {
			return kib << 10
		}
	}
}
