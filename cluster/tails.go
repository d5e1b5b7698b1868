package cluster

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// headMessages is more than the bursts of a reader that keeps up, so its messages pass the log only once.
	headMessages = 32 << 10
	// minOpenBytes of each shard's records may wait in memory for their file, so that files are not tiny.
	minOpenBytes = 1 << 20
	// minTailCapacity: on a disk with less room, a queue holds more without a tail.
	minTailCapacity = 128 << 20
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

// diskSpace measures the room for tails on this node's disk. It returns nil while the disk is low. Tails stop before
// that, so something else has filled it, and one such disk must not cost acknowledged messages.
func (n *Node) diskSpace() *shoalpb.DiskSpace {
	free, err := n.config.freeBytes()
	if err != nil || free < n.config.MinFreeBytes {
		return nil
	}
	space, hasTails := new(shoalpb.DiskSpace), false
	for _, g := range leader.Replicas(&n.replicas) {
		files := g.State().PartUsage()
		free += files.DiskBytes + files.OtherBytes
		s := leader.Space(g)
		space.Shards, hasTails = append(space.Shards, s), hasTails || s.Used > 0
	}
	space.HistoryCapacity = n.config.tailCapacity(free)
	if c := space.HistoryCapacity; hasTails || c >= minTailCapacity || c == n.config.MaxBacklogBytes {
		space.Capacity = c
	}
	return space
}

// tailCapacity returns what the files of tails may take of a disk on which free bytes would be free without them. The
// rest is for the log, for state files and their copies, and for what arrives between two measurements.
func (c *Config) tailCapacity(free uint64) uint64 {
	room := quota.Free(free, 2*c.MinFreeBytes)
	if c.MaxBacklogBytes > 0 {
		return min(c.MaxBacklogBytes, room-room/20)
	}
	return room - room/5
}
