//go:build unix && !linux

package durable

import (
	"os"

	"golang.org/x/sys/unix"
)

// reserve sets the length of the file. It cannot reserve blocks on this system.
func reserve(f *os.File, size int64) error {
	return f.Truncate(size)
}

// blockBytes returns the unit in which a file system counts its blocks.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }

// syncData makes the contents of a file durable.
func syncData(f *os.File) error { return f.Sync() }
