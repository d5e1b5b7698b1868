//go:build unix

package main

import (
	"math"
	"os"
	"syscall"
)

// fileLimit returns how many files the process may have open now, 0 if that is unknown. At its
// start, Go has raised the soft limit to the hard one.
func fileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// openFiles returns how many files the process has open, 0 if that is unknown.
func openFiles() int {
	for _, dir := range []string{"/proc/self/fd", "/dev/fd"} {
		if open, err := os.ReadDir(dir); err == nil {
			return len(open)
		}
	}
	return 0
}
