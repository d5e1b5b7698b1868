package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/task"
)

// No entry is committed before its leader has flushed it, so a slow disk delays every
// group that its node leads. As a follower it delays nobody. Nodes therefore tell each other by gossip how long
// their commits take, and one whose disk is much slower than most others lets them lead its shards. If all
// disks are slow, nothing moves.

// commitTimes remembers the last commits of the raft log. Safe for concurrent use.
type commitTimes struct {
	mu   sync.Mutex
	last [3]time.Duration // newest first
	at   time.Duration    // when the newest ended, on the boot-time clock
}

func (c *commitTimes) add(now, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	copy(c.last[1:], c.last[:])
	c.last[0], c.at = took, now
}

// usual returns the shortest of the last commits, so that one pause does not count. It is 0 if the disk
// is fast, or has had nothing to do for long.
func (c *commitTimes) usual(now time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if least := slices.Min(c.last[:]); least >= slowerMinCommit/slowerFactor && now-c.at < commitMaxAge {
		return least
	}
	return 0
}

// diskRank decides whether this node's disk counts as slower than the others. It is owned by one goroutine.
type diskRank struct {
	since time.Duration // when the disk began to look slower; 0 if it does not look slower now
	until time.Duration // it counts as slower until then
}

// update compares this node's usual commit with those of the other nodes.
func (r *diskRank) update(now, own time.Duration, others []time.Duration) (slower bool) {
	faster := 0
	for _, other := range others {
		if other*slowerFactor <= own {
			faster++
		}
	}
	switch {
	case own < slowerMinCommit || faster <= (len(others)+1)/2: // without a faster majority, the quorum needs this disk anyway
		r.since = 0
	case r.since == 0:
		r.since = now
	case now-r.since >= slowerTime:
		r.until = now + leadershipCooldown
	}
	return now < r.until
}

// compareDisks decides whether this node's disk is much slower than the others, and tells them how long its commits take.
func (n *Node) compareDisks(rank *diskRank) {
	now := task.BootTime()
	own, told := n.health.commits.usual(now), time.Duration(n.health.gossipedCommit.Load())
	changed := own > 2*told || 2*own < told // smaller changes are not worth a message to all nodes
	if changed {
		n.health.gossipedCommit.Store(int64(own))
	}
	var others []time.Duration
	if own >= slowerMinCommit {
		others = commitsOfOthers(n.gossip.Members(), n.config.NodeID)
	}
	if slower := rank.update(now, own, others); n.health.slower.Swap(slower) != slower {
		changed = true
		if slower {
			n.log.Warn("the disk is much slower than those of the other nodes, so this node lets them lead the shards. Check the disk, and what else uses it",
				"commit", own.Round(time.Millisecond))
		} else {
			n.log.Info("the disk is no longer slower than those of the other nodes")
		}
	}
	if changed {
		n.updateMeta()
	}
}

// flushesLonger reports whether another node's disk is noticeably slower than this one, if only too little to give its
// leaderships away. A shard answers nobody for a dozen of its flushes when it moves there, and CONNECTs would time out.
func (n *Node) flushesLonger(node string) bool {
	own := n.health.commits.usual(task.BootTime())
	return slices.ContainsFunc(n.gossip.Members(), func(m gossip.Member) bool { return m.Node == node && m.Commit > 2*own })
}

func commitsOfOthers(members []gossip.Member, self string) (commits []time.Duration) {
	for _, m := range members {
		if m.Node != self {
			commits = append(commits, m.Commit)
		}
	}
	return commits
}
