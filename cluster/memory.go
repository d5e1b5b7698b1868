package cluster

import (
	"math"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Queues and retained messages may be larger than memory. Each node has a memory budget for
// the payloads of messages. Above it, payloads that are in a state file are dropped from
// memory, and read back when they are sent. Payloads that no file has yet stay in memory. For
// each shard these are at most the new messages (Node.dirtyLimit, for a moment twice that),
// and as much again that is being written.

// dirtyLimit is how many bytes of new messages make a checkpoint due. It is lower if the
// memory budget is small.
func (n *Node) dirtyLimit() int {
	return max(min(raftgroup.CheckpointBytes, n.budgets.Load().QueueMemory/(4*max(n.view.Shards(), 1))), minDirtyBytes)
}

// restoreBytes is how many bytes of messages one shard may keep in memory when it is restored.
func (n *Node) restoreBytes() int {
	return max(n.budgets.Load().QueueMemory/max(n.view.Shards(), 1), 1)
}

// evictOverBudget drops messages from memory until the budget is kept. Each shard drops a part in
// proportion to what it can drop.
func (n *Node) evictOverBudget() {
	total, spare := 0, 0
	each := map[leader.Replica]int{}
	for _, g := range leader.Replicas(&n.replicas) {
		g.Read(func(s *leader.Machine) {
			bytes, evictable := s.Memory()
			each[g] = evictable
			total += bytes
			spare += evictable
		})
	}
	excess := min(total-n.budgets.Load().QueueMemory, spare)
	if excess <= 0 {
		return
	}
	for g, evictable := range each {
		evict(g, int(float64(excess)*float64(evictable)/float64(spare)))
	}
}

// evict drops about bytes of messages from memory. It holds the lock for short steps only.
func evict(g leader.Replica, bytes int) {
	left, looked := math.MaxInt, 1 // messages left to check; checked by the last step
	for bytes > 0 && left > 0 && looked > 0 {
		g.Hold(func(s *leader.Machine) {
			var freed int
			left = min(left, s.Listed())
			freed, looked = s.Evict(bytes)
			bytes -= freed
			left -= looked
		})
	}
}

// shardLimits returns a shard's part of the configured limits. It leaves out limits that nodes
// cannot read in entries of this format.
func (n *Node) shardLimits(group, format uint32) shard.Limits {
	parts, registers := uint64(1), uint64(1)
	n.view.Read(func(d *routing.Machine) { parts, registers = d.Parts(group), d.RetainedParts(group) })
	b := n.budgets.Load()
	l := shard.Limits{
		RetainedMessages:  perShard(b.MaxRetainedMessages, registers),
		RetainedBytes:     perShard(n.config.MaxRetainedBytes, registers),
		Sessions:          perShard(b.MaxSessions, parts),
		WillBytes:         n.config.MaxWillBytes,
		SubscriptionBytes: n.config.MaxSubscriptionBytes,
		Presence:          n.config.Presence,
		HeldBytes:         perShard(b.MaxHeldBytes, parts),
		Queued:            perShard(b.MaxQueued, parts),
		SeparateCopies:    !n.config.SingleCopy,
		OpenBytes:         max(uint64(b.QueueMemory)/2/parts, minOpenBytes),
	}
	n.config.Tails.copyTo(&l)
	if b.MaxQueued > 0 { // the limit for all queues protects the memory
		l.QueueMessages, l.QueueBytes, l.QueuedCountsTails = shoalpb.NoLimit, shoalpb.NoLimit, !n.config.MaxQueuedOmitsTails
		if l.QueuedCountsTails {
			l.QueueMessages = max(b.MaxQueued, shard.FirstLimits.QueueMessages)
		}
	}
	l.AutoPolicy = n.autoPolicy.Load()
	if n.config.AutoRetainedBytes { // the leader lowers it for a small disk
		if l.RetainedBytes = perShard(capacity.MaxAutoRetainedBytes, registers); logformat.FeaturesOf(format).Stops {
			l.AutoRetainedBytes = l.RetainedBytes
		}
	}
	return l.Or(shard.FirstLimits)
}

// perShard is a shard's part of a bound for the cluster, 0 if there is no bound.
func perShard(bound, shards uint64) uint64 { return (bound + shards - 1) / shards }
