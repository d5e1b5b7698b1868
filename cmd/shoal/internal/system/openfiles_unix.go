//go:build unix

package system

import (
	"math"
	"os"
	"syscall"
)

// FileLimit returns how many files the process may have open now, 0 if that is unknown. At its
// start, Go has raised the soft limit to the hard one.
func FileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// OpenFiles returns how many files the process has open, 0 if that is unknown.
func OpenFiles() int {
	for _, dir := range []string{"/proc/self/fd", "/dev/fd"} {
		if open, err := os.ReadDir(dir); err == nil {
			return len(open)
		}
	}
	return 0
}
