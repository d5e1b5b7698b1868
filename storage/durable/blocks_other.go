//go:build unix && !linux

package durable

import "golang.org/x/sys/unix"

// blockBytes returns the unit in which a file system counts its blocks.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }
