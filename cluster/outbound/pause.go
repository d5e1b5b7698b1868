package outbound

import (
	"slices"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// While slots of Client Identifiers move from one shard to another, all processes pause: DESIGN.md of
// package control says why. A pause takes some milliseconds. Session commands wait in the backlogs,
// QoS 0 messages in a list of their own. All other messages cannot be matched, and wait where they
// wait for a lease. What has left before is answered. Then the process reports that it has paused.

// Pause lets session commands wait, also those for a shard that gets its first sessions now. What waited
// for other shards goes before them.
func (p *Streams) Pause() {
	p.later.begin()
	for shard := range p.N.View.Shards() {
		p.Source(uint32(shard) + 1).pause()
	}
}

// HasPaused reports whether nothing is on the way to a shard any more. Call it after Pause, when
// nothing new is being matched.
func (p *Streams) HasPaused() bool {
	for group, g := range p.groups.All {
		if group > 0 && !g.source.hasPaused() {
			return false
		}
	}
	return !p.leftovers.sending.Load()
}

// Resume ends a pause, if there is one. shards has the shard of each slot from now on.
func (p *Streams) Resume(shards *[directory.Slots]uint32) {
	p.shards.Store(shards)
	for group, g := range p.groups.All {
		if group == 0 {
			continue
		}
		to := map[uint32][]*Command{}
		for _, c := range g.source.takeOthers() {
			to[p.ShardOf(c.Slot-1)] = append(to[p.ShardOf(c.Slot-1)], c)
		}
		for other, list := range to {
			p.Source(other).putFirst(list)
		}
	}
	for group, g := range p.groups.All {
		if group > 0 {
			if g.source.isPaused() {
				g.source.answered.Store(int64(task.BootTime()))
			}
			g.source.resume()
			g.feed.resume()
		}
	}
	p.later.end(func(x postponed) {
		for _, s := range p.N.View.Picked(x.targets(p.N.View.Routes.Match(x.m.Topic)), x.m).Shards {
			p.Feed(s.Group).Volatile(x.m, s.Picks, nil)
		}
	})
}

// ShardOf returns the shard of a slot of Client Identifiers, 0 if it is not known yet.
func (p *Streams) ShardOf(slot uint16) uint32 {
	if shards := p.shards.Load(); shards != nil {
		return shards[slot]
	}
	return 0
}

// SlotOf returns the slot of a client.
func SlotOf(client string) uint16 { return uint16(directory.Slot(client)) }

func (b *backlog) pause() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = true
}

func (b *backlog) isPaused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.paused
}

// hasPaused reports whether nothing is on the way.
func (b *backlog) hasPaused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.taken == 0 && len(b.queues) == 0
}

// takeOthers removes the waiting session commands whose slots another shard has now.
func (b *backlog) takeOthers() (others []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.control = slices.DeleteFunc(b.control, func(c *Command) bool {
		if b.accepts(c) {
			return false
		}
		others = append(others, c)
		return true
	})
	b.waiting -= len(others)
	return others
}

// putFirst puts the commands of another backlog before its own. They are older than all that the same
// clients have added since.
func (b *backlog) putFirst(list []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.control = slices.Concat(list, b.control)
	b.count(len(list), Now)
}

func (b *backlog) resume() {
	b.mu.Lock()
	b.paused = false
	b.mu.Unlock()
	b.wake.Set()
}

// later has the QoS 0 messages for shards that were published during a pause. They are matched when
// it is over.
type later struct {
	// on: there may be messages in list, so that later ones must follow them.
	on atomic.Bool

	mu    lockorder.Mutex[later]
	list  []postponed
	bytes int
}

// postponed is a message that has gone to the processes among its targets, and not yet to the shards.
type postponed struct {
	m *shoalpb.Message
	// shares are the Shared Subscriptions for which a shard was picked. The others have their copy.
	shares []string
}

// targets returns those of all, a new match, that still have to get the message.
func (x postponed) targets(all *directory.Targets) *directory.Targets {
	t := &directory.Targets{Shards: all.Shards}
	for _, s := range all.Shares {
		if slices.Contains(x.shares, s.Share) {
			s.Candidates = slices.DeleteFunc(slices.Clone(s.Candidates), func(c directory.ShareCandidate) bool { return c.Node != "" })
			t.Shares = append(t.Shares, s)
		}
	}
	return t
}

func (l *later) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.on.Store(true)
}

// add returns false if the pause is over.
func (l *later) add(n *Node, t *directory.Targets, m *shoalpb.Message) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.on.Load() {
		return false
	}
	size := leader.MessageBytes(m)
	if l.bytes+size > leader.VolatileBytes && len(l.list) > 0 {
		n.Lose("volatile_full", m)
		return true
	}
	x := postponed{m: m}
	for _, s := range t.Shards {
		for _, p := range s.Picks {
			x.shares = append(x.shares, p.Share)
		}
	}
	l.list, l.bytes = append(l.list, x), l.bytes+size
	return true
}

// end calls send for each message. It holds the lock, so that later ones follow them.
func (l *later) end(send func(postponed)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, x := range l.list {
		send(x)
	}
	l.list, l.bytes = nil, 0
	l.on.Store(false)
}

// VolatileToShards passes a QoS 0 message on to the shards among its targets. It keeps m.
func (p *Streams) VolatileToShards(t *directory.Targets, m *shoalpb.Message) {
	if p.later.on.Load() && p.later.add(p.N, t, m) {
		return
	}
	for _, s := range t.Shards {
		p.Feed(s.Group).Volatile(m, s.Picks, nil)
	}
}
