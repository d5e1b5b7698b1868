package outbound

import (
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// While slots of Client Identifiers move from one shard to another, all processes pause; DESIGN.md of
// package control says why. A pause takes some milliseconds. Session commands wait in the backlogs, and QoS
// 0 messages in pausedMessages. Other messages cannot be matched, so they wait in their links, as they do
// without a lease. When everything that had left before is answered, the process reports that it has
// paused.

// Pause holds back session commands. That includes a shard that is about to get its first sessions, because
// commands that wait for other shards must go before those.
func (p *Streams) Pause() {
	p.paused.begin()
	for shard := range p.N.View.Shards() {
		p.Source(uint32(shard) + 1).backlog.pause()
	}
}

// HasPaused reports whether nothing is on the way to a shard any more. Call it after Pause, when
// nothing new is being matched.
func (p *Streams) HasPaused() bool {
	for group, g := range p.groups.All {
		if group > 0 && !g.source.backlog.hasPaused() {
			return false
		}
	}
	return !p.redispatcher.sending.Load()
}

// Resume ends a pause, if there is one. shards has the shard of each slot from now on.
func (p *Streams) Resume(shards *[directory.Slots]uint32) {
	p.slots.shards.Store(shards)
	for group, g := range p.groups.All {
		if group == 0 {
			continue
		}
		to := map[uint32][]*Command{}
		for _, c := range g.source.backlog.takeMoved() {
			to[p.ShardOf(c.Slot-1)] = append(to[p.ShardOf(c.Slot-1)], c)
		}
		for other, list := range to {
			p.Source(other).backlog.putFirst(list)
		}
	}
	for group, g := range p.groups.All {
		if group > 0 {
			if g.source.backlog.isPaused() {
				g.source.lastAnswer.Store(int64(task.BootTime()))
			}
			g.source.backlog.resume()
			g.feed.resume()
		}
	}
	p.paused.end(func(x pausedMessage) {
		for _, s := range p.N.View.Picked(x.remainingTargets(p.N.View.Routes.Match(x.m.Topic)), x.m).Shards {
			p.Feed(s.Group).Volatile(x.m, s.Picks, nil)
		}
	})
}

// pausedMessages has the QoS 0 messages for shards that were published during a pause. They are matched
// again when it ends. Safe for concurrent use.
type pausedMessages struct {
	// active: list may have messages, so new ones must follow them. It changes only with mu held.
	active atomic.Bool

	// Guarded by mu.
	mu    lockorder.Mutex[pausedMessages]
	list  []pausedMessage
	bytes int
}

// pausedMessage is a message that has gone to the processes among its targets, but not yet to the shards.
type pausedMessage struct {
	m *shoalpb.Message
	// shares are the Shared Subscriptions for which a shard was picked. The others have their copy.
	shares []string
}

// remainingTargets returns the targets in all, a new match, that still have to get the message.
func (x pausedMessage) remainingTargets(all *directory.Targets) *directory.Targets {
	t := &directory.Targets{Shards: all.Shards}
	for _, s := range all.Shares {
		if slices.Contains(x.shares, s.Share) {
			s.Candidates = slices.DeleteFunc(slices.Clone(s.Candidates), func(c directory.ShareCandidate) bool { return c.Node != "" })
			t.Shares = append(t.Shares, s)
		}
	}
	return t
}

func (q *pausedMessages) begin() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.active.Store(true)
}

// add keeps m, or drops and counts it if too much waits. It returns false if the pause is over.
func (q *pausedMessages) add(n *Node, t *directory.Targets, m *shoalpb.Message) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.active.Load() {
		return false
	}
	size := leader.MessageBytes(m)
	if q.bytes+size > leader.VolatileBytes && len(q.list) > 0 {
		n.lose(loss.VolatileFull, m)
		return true
	}
	x := pausedMessage{m: m}
	for _, s := range t.Shards {
		for _, p := range s.Picks {
			x.shares = append(x.shares, p.Share)
		}
	}
	q.list, q.bytes = append(q.list, x), q.bytes+size
	return true
}

// end calls send for each message. It holds the lock meanwhile, so that new messages follow them.
func (q *pausedMessages) end(send func(pausedMessage)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, x := range q.list {
		send(x)
	}
	q.list, q.bytes = nil, 0
	q.active.Store(false)
}

// VolatileToShards passes a QoS 0 message on to the shards among its targets. It keeps m.
func (p *Streams) VolatileToShards(t *directory.Targets, m *shoalpb.Message) {
	if p.paused.active.Load() && p.paused.add(p.N, t, m) {
		return
	}
	for _, s := range t.Shards {
		p.Feed(s.Group).Volatile(m, s.Picks, nil)
	}
}
