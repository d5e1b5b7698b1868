package control

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
)

// Survey has facts that the nodes report and the directory does not know. The maps have no entry for
// what no node has reported.
type Survey struct {
	// Room is how many bytes each node has for more replicas.
	Room map[string]uint64
	// Size is how many bytes a replica of each shard takes on a disk.
	Size map[uint32]uint64
	// Backlog is how much of Size is in the files of long queues. Copying them may take hours.
	Backlog map[uint32]uint64
	// Damaged has, for each shard, the nodes that wait for another replica's copy of such a file.
	Damaged map[uint32][]string
	// Down is the longest time that any node has counted since a process has ended: see DownFor.
	Down map[lease.Member]time.Duration
}

// fits reports whether a node has room for a replica of a shard, beside those that are moving to it, or
// has not said how much it has.
func (s Survey) fits(node string, group uint32, moving map[uint32]directory.Placement) bool {
	needs := s.Size[group]
	for other, p := range moving {
		if raftgroup.NodeOf(p.Joining) == node {
			needs += s.Size[other]
		}
	}
	room, known := s.Room[node]
	return !known || room > needs
}

func (n *Controller) survey(ctx context.Context) Survey {
	if n.c.Survey == nil {
		return Survey{}
	}
	return n.c.Survey(ctx)
}
