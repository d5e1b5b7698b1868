package link

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/outbound"
)

// groupQueues has a link's queue of publishes to each group. The zero value is empty. Safe for concurrent
// use.
type groupQueues struct {
	mu sync.Mutex
	// sorted is in the order of the groups, and guarded by mu. Most links have one or two queues, for
	// which a map would take ten times the memory.
	sorted []*groupQueue
}

// groupQueue has a link's publishes to one group.
type groupQueue struct {
	commands outbound.CommandQueue // guarded by the group's source
	group    uint32                // immutable
}

// to returns the queue of publishes to a group.
func (x *groupQueues) to(group uint32) *groupQueue {
	x.mu.Lock()
	defer x.mu.Unlock()
	i, ok := slices.BinarySearchFunc(x.sorted, group, func(q *groupQueue, group uint32) int { return cmp.Compare(q.group, group) })
	if !ok {
		x.sorted = slices.Insert(x.sorted, i, &groupQueue{group: group})
	}
	return x.sorted[i]
}

// void takes back what is on its way: see outbound.Streams.Continue.
func (x *groupQueues) void() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, q := range x.sorted {
		q.commands.Void()
	}
}

// wasPaced reports whether the last publish to a group could wait for a beat.
func (x *groupQueues) wasPaced(group uint32) bool { return x.to(group).commands.WasPaced() }

// enqueue queues a command behind the link's earlier publishes to group.
func (l *Link) enqueue(group uint32, c *outbound.Command) {
	c.Owned, c.Keep, c.Late, c.Rest = true, true, l.timedOut, time.Duration(l.pub.rest.Load())
	l.proc.Source(group).Enqueue(&l.pub.queues.to(group).commands, c)
}
