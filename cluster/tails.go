package cluster

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/internal/state/shard"
)

const (
	// headMessages is more than the bursts of a reader that keeps up, so its messages pass the log only once.
	headMessages = 32 << 10
	// minOpenBytes of each shard's records may wait in memory for their file, so that files are not tiny.
	minOpenBytes = 1 << 20
)

// TailSizes say when a queue continues on disk, and in which pieces. Tests choose small ones; 0 means the usual size.
type TailSizes struct {
	// HeadMessages and HeadBytes bound the unsent messages of a queue that are not in its tail.
	HeadMessages, HeadBytes uint64
	// A block is compressed and read as a whole. A part is one file.
	BlockBytes, PartBytes uint64
}

func (s TailSizes) copyTo(l *shard.Limits) {
	l.HeadMessages, l.HeadBytes, l.BlockBytes, l.PartBytes = cmp.Or(s.HeadMessages, headMessages), s.HeadBytes, s.BlockBytes, s.PartBytes
}
