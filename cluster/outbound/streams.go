package outbound

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"

	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Streams are the streams from a process to groups and other processes: everything whose
// numbers belong to its boot. Safe for concurrent use.
type Streams struct {
	N         *Node
	boot      uint64
	Tasks     *task.Set
	groups    *PerGroup[toGroup]
	Routes    *ownRoutes
	leftovers *redispatcher
	// crowded wakes runRelieve.
	crowded task.Signal
	// Underway has the retained publishes that some target has not answered.
	Underway underway
	// shards has the shard of each slot of Client Identifiers.
	shards atomic.Pointer[[directory.Slots]uint32]
	later  later

	mu       lockorder.Mutex[Streams]
	forwards map[routing.Process]*forwarder
}

// toGroup has the streams to one group.
type toGroup struct {
	source *source
	feed   *feedClient // unused for the directory
	full   atomic.Pointer[fullOutboxes]
}

// setFull stores which outboxes are full, from the latest answer of a shard.
func (p *Streams) setFull(group uint32, targets []*shoalpb.Target) {
	full := &p.groups.Of(group).full
	if len(targets) == 0 {
		if full.Load() != nil {
			full.Store(nil)
		}
		return
	}
	full.Store(&fullOutboxes{targets, time.Now().Add(fullTime)})
}

// IsFull reports whether group's outbox is full for one of targets. Publishers that need it
// wait, and stop reading from their connection.
func (p *Streams) IsFull(group uint32, targets []*shoalpb.Target) bool {
	f := p.groups.Of(group).full.Load()
	if f == nil || time.Now().After(f.until) {
		return false
	}
	for _, t := range targets {
		for _, x := range f.targets {
			if leader.KeyOf(t) == leader.KeyOf(x) {
				return true
			}
		}
	}
	return false
}

// Control queues a command for the session of a client with this slot. done may be nil.
func (p *Streams) Control(slot uint16, c *shoalpb.Command, owned bool, done func(uint64, *shoalpb.Answer, error)) {
	p.ToSession(slot, &Command{Data: EncodeCommand(c), Owned: owned, Done: done})
}

// ToSession queues a command for the session of a client with this slot.
func (p *Streams) ToSession(slot uint16, c *Command) {
	c.Slot = slot + 1
	for !p.Source(p.ShardOf(slot)).EnqueueControl(c) { // the slot has just moved
	}
}

// InRound is ToSession for a command that is a step of a client. In a crowd, it leaves with the next round of
// this step, whatever its haste is. c.Done must not be nil.
func (p *Streams) InRound(slot uint16, step round.Step, c *Command) {
	var t round.Ticket
	haste, done := c.Haste, c.Done
	c.Haste, c.Done = Lazy, func(n uint64, a *shoalpb.Answer, err error) {
		if began := p.N.Peers.Cycle.Began(&t); began.After(c.Queued) {
			c.Held = began.Sub(c.Queued)
		}
		done(n, a, err)
		p.N.Peers.Cycle.Leave(&t)
	}
	p.ToSession(slot, c)
	p.Source(p.ShardOf(slot)).join(&t, step, haste) // if the slot has just moved, c is in a hurry anyway
}

// Feed returns the feed of a shard.
func (p *Streams) Feed(group uint32) *feedClient { return p.groups.Of(group).feed }

// Report tells the shard of a session that a connection has sent all entries up to seq. While slots move, the feed that the
// entries came from may belong to another shard than the session. A report that finds none is not needed: the next leader
// begins anew.
func (p *Streams) Report(client string, conn, seq uint64) {
	if p.Feed(p.ShardOf(SlotOf(client))).report(client, conn, seq) {
		return
	}
	for _, g := range p.groups.All {
		if g.feed.report(client, conn, seq) {
			return
		}
	}
}

// Forward returns the stream to another process.
func (p *Streams) Forward(node string, boot uint64) *forwarder {
	id := routing.Process{Node: node, Boot: boot}
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.forwards[id]
	if f == nil {
		f = newForwarder(p, id)
		p.forwards[id] = f
		p.Tasks.Run(f.serve)
	}
	return f
}

// ended returns the result for messages that did not reach their target: nil if the target is fenced or
// they may get lost, an error if this process is fenced.
func (p *Streams) ended() error {
	if p.Tasks.Context().Err() != nil {
		return session.ErrNotOwner
	}
	return nil
}

func (p *Streams) dropForward(id routing.Process) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.forwards, id)
}

// fullOutboxes are the targets for which a shard has reported a full outbox.
type fullOutboxes struct {
	targets []*shoalpb.Target
	until   time.Time
}

// NewStreams returns the streams of a process. heard is called with indexes of groups' logs,
// fenced when a group says that the process is fenced.
func NewStreams(n *Node, boot uint64, shards int, heard func(group uint32, index uint64), fenced func()) *Streams {
	p := &Streams{
		N: n, boot: boot, Tasks: task.NewSet(n.Config.Tasks.Context()), forwards: make(map[routing.Process]*forwarder),
	}
	p.leftovers = newRedispatcher(p)
	table, _ := n.View.Slots()
	p.shards.Store(table)
	p.groups = NewPerGroup(shards, func(id uint32) *toGroup {
		s := newSource(id, &n.Peers.Cycle)
		s.name, s.log = raftgroup.Name(id), n.Config.Log
		s.flights.node, s.flights.boot, s.flights.fence = n.Peers.Node(), boot, n.View.KnownFence
		s.met = n.View.MetFence
		s.leader = peers.NewSearch(n.Peers, id)
		s.heard = func(index uint64) { heard(id, index) }
		s.fenced, s.patient = fenced, n.Config.AwaitsDisk
		s.full = func(targets []*shoalpb.Target) { p.setFull(id, targets) }
		if id > 0 {
			s.accepts = func(c *Command) bool { return c.Slot == 0 || p.ShardOf(c.Slot-1) == id }
		}
		return &toGroup{source: s, feed: newFeedClient(p, id)}
	})
	p.Routes = newOwnRoutes(boot, p.Source(0), n.View.Visible)
	p.Routes.seats, p.crowded = n.seats, task.NewSignal()
	return p
}

// Source returns the stream to a group.
func (p *Streams) Source(group uint32) *source { return p.groups.Of(group).source }

// IsAway reports whether the shard of a client's session takes nothing because it has no leader; with ""
// whether there is any such shard.
func (p *Streams) IsAway(client string) bool {
	if client != "" {
		return p.Source(p.ShardOf(SlotOf(client))).isAway()
	}
	for _, g := range p.groups.All {
		if g.source.isAway() {
			return true
		}
	}
	return false
}

// Boot is the boot number of the process.
func (p *Streams) Boot() uint64 { return p.boot }

// SeekMember gives a message to a member of a Shared Subscription, in the background.
func (p *Streams) SeekMember(pick *shoalpb.Pick, m *shoalpb.Message) {
	p.leftovers.left.Add(1)
	p.leftovers.add(leftover{pick, m, func(error) { p.leftovers.left.Add(-1) }})
}

// Start starts the streams.
func (p *Streams) Start() {
	p.groups.Start(func(group uint32, g *toGroup) {
		p.Tasks.Run(g.source.run)
		if group > 0 {
			p.Tasks.Run(g.feed.run)
		}
	})
	p.Tasks.Run(p.leftovers.run)
	p.Tasks.Run(p.runRelieve)
}

// IsSettled reports whether all commands and messages have reached their groups, or other
// members of Shared Subscriptions.
func (p *Streams) IsSettled() bool {
	for _, g := range p.groups.All {
		if !g.source.isSettled() {
			return false
		}
	}
	return p.leftovers.left.Load() == 0
}

// Wait returns how long the oldest batch has waited for a group's answer, and how many
// commands wait to be sent.
func (p *Streams) Wait(group uint32) (oldest time.Duration, waiting int) {
	s := p.groups.Of(group).source
	return s.flights.age(), s.size()
}

// RouteBytes is the approximate memory for the routes of transient subscribers.
func (p *Streams) RouteBytes() int { return p.Routes.bytes() }
