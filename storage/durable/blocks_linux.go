package durable

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// blockBytes returns the unit in which a file system counts its blocks. Bsize is only the best size
// of a transfer: on virtiofs it may be 256 times as much.
func blockBytes(s *unix.Statfs_t) uint64 { return uint64(cmp.Or(s.Frsize, s.Bsize)) }
