package outbound

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Streams are the streams from one process to groups and other processes. Their numbers belong to the
// process's first boot. Safe for concurrent use.
type Streams struct {
	// Immutable.
	N     *Node
	Tasks *task.Set // the goroutines of the process
	boot  uint64

	present atomic.Uint64 // the latest boot
	gate    gate

	// Each of these parts guards its own state.
	Routes *ownRoutes
	// Underway has the retained publishes that some target has not answered.
	Underway     underway
	groups       *PerGroup[groupStreams]
	slots        slotTable
	redispatcher *redispatcher
	paused       pausedMessages
	skips        skips
	relieveNow   task.Signal // wakes runRelieve

	mu         lockorder.Mutex[Streams]
	forwarders map[routing.Process]*forwarder // guarded by mu
}

// groupStreams has the streams to one group. Immutable.
type groupStreams struct {
	source *source
	feed   *feedClient // unused for the directory
}

// origin is what a stream knows of the process that it comes from. Immutable.
type origin struct {
	node    *Node
	boot    uint64          // the first one
	ctx     context.Context // ends with the process
	present *atomic.Uint64
	skips   *skips
	forward func(node string, boot uint64) *forwarder
}

// undeliveredError returns the result for a message that has not reached its target. It is nil, because
// the target is fenced or the message may be lost, unless this process has ended.
func (o *origin) undeliveredError() error {
	if o.ctx.Err() != nil {
		return session.ErrNotOwner
	}
	return nil
}

// NewStreams returns the streams of a process. They call heard with committed indexes of a group's log,
// and fenced when a group says that the process is fenced.
func NewStreams(n *Node, boot uint64, shards int, heard func(group uint32, index uint64), fenced func()) *Streams {
	p := &Streams{
		N: n, boot: boot, Tasks: task.NewSet(n.Config.Tasks.Context()),
		redispatcher: newRedispatcher(n), relieveNow: task.NewSignal(), forwarders: make(map[routing.Process]*forwarder),
	}
	p.present.Store(boot)
	p.skips.view, p.skips.byNode = n.View, map[string]*absence{}
	n.View.Read(func(d *routing.Machine) { p.skips.born = d.FenceNumber() })
	p.gate.opened = task.NewBroadcast()
	p.gate.unlock(p.Tasks.Context())
	table, _ := n.View.Slots()
	p.slots.shards.Store(table)
	p.groups = NewPerGroup(shards, func(group uint32) *groupStreams {
		s := newSource(p.origin(), group, &p.slots, heard, fenced)
		return &groupStreams{source: s, feed: newFeedClient(p.origin(), group, &p.slots, p.Feed, s.inflight.commitTime)}
	})
	p.Routes = newOwnRoutes(boot, p.Source(0), n.View, n.seats)
	return p
}

func (p *Streams) origin() origin {
	return origin{node: p.N, boot: p.boot, ctx: p.Tasks.Context(), present: &p.present, skips: &p.skips, forward: p.Forward}
}

// Start starts the streams.
func (p *Streams) Start() {
	p.groups.Start(func(group uint32, g *groupStreams) {
		p.Tasks.Run(func(ctx context.Context) {
			p.gate.serve(ctx, g.source.run)
			g.source.fail(session.ErrNotOwner)
		})
		if group > 0 {
			p.Tasks.Run(func(ctx context.Context) {
				p.gate.serve(ctx, g.feed.run)
				g.feed.finish()
			})
		}
	})
	p.Tasks.Run(p.runRedispatch)
	p.Tasks.Run(p.runRelieve)
}

// Boot is the first boot number of the process, by which sessions know it. Node.Boot has the present one.
func (p *Streams) Boot() uint64 { return p.boot }

// Source returns the stream to a group.
func (p *Streams) Source(group uint32) *source { return p.groups.Of(group).source }

// Feed returns the feed of a shard.
func (p *Streams) Feed(group uint32) *feedClient { return p.groups.Of(group).feed }

// Forward returns the stream to another process, and starts it if necessary. That to a fenced process has ended.
func (p *Streams) Forward(node string, boot uint64) *forwarder {
	id := routing.Process{Node: node, Boot: boot}
	p.mu.Lock()
	f, exists := p.forwarders[id]
	if !exists {
		f = newForwarder(p.origin(), id, p.redispatcher)
		p.forwarders[id] = f
	}
	p.mu.Unlock()
	switch {
	case exists:
	case p.N.View.IsFenced(id):
		p.endForwarder(f)
	default:
		p.Tasks.Run(func(ctx context.Context) {
			p.gate.serve(ctx, func(ctx context.Context) { streamloop.Run(ctx, f, peers.ToProcess) })
			p.endForwarder(f)
		})
	}
	return f
}

// endForwarder ends the messages that are left when the target is fenced, or this process has ended. Skipped waits for that.
func (p *Streams) endForwarder(f *forwarder) {
	f.finish()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.forwarders, f.to)
}

// Control encodes c and queues it for the session of a client with this slot. For owned, see Command.Owned.
// done may be nil.
func (p *Streams) Control(slot uint16, c *shoalpb.Command, owned bool, done func(uint64, *shoalpb.Answer, error)) {
	p.ToSession(slot, &Command{Data: EncodeCommand(c), Owned: owned, Done: done})
}

// ToSession queues a command for the session of a client with this slot.
func (p *Streams) ToSession(slot uint16, c *Command) {
	c.Slot = slot + 1
	for !p.Source(p.ShardOf(slot)).EnqueueControl(c) { // the slot has just moved
	}
}

// InRound is ToSession for a command that is one step of a connecting client. In a crowd, the command
// leaves with the next round of that step; otherwise it is paced. c.Done must not be nil.
func (p *Streams) InRound(slot uint16, step batching.Step, c *Command) {
	var t batching.Ticket
	done := c.Done
	c.Haste, c.Done = Lazy, func(n uint64, a *shoalpb.Answer, err error) {
		if began := p.N.Peers.Cycle.Began(&t); began.After(c.Queued) {
			c.Held = began.Sub(c.Queued)
		}
		done(n, a, err)
		p.N.Peers.Cycle.Leave(&t)
	}
	p.ToSession(slot, c)
	p.Source(p.ShardOf(slot)).backlog.join(&t, step) // if the slot has just moved, c leaves at once anyway
}

// Report tells a session's shard that a connection has sent all entries up to seq. While slots move, the
// entries may have come from the feed of another shard, so Report tries all feeds. If no feed has the
// session, the report is not needed: the next leader starts afresh.
func (p *Streams) Report(client string, conn, seq uint64) {
	if p.Feed(p.slots.shardOfClient(client)).report(client, conn, seq) {
		return
	}
	for _, g := range p.groups.All {
		if g.feed.report(client, conn, seq) {
			return
		}
	}
}

// IsFull reports whether group's outbox is full for one of targets. Publishers that need it
// wait, and stop reading from their connection.
func (p *Streams) IsFull(group uint32, targets []*shoalpb.Target) bool {
	return p.Source(group).fullOutboxes.hasAny(targets)
}

// IsAway reports whether the shard of a client's session has no leader. For the client "", it reports
// whether any group has none.
func (p *Streams) IsAway(client string) bool {
	if client != "" {
		return p.Source(p.slots.shardOfClient(client)).isAway()
	}
	for _, g := range p.groups.All {
		if g.source.isAway() {
			return true
		}
	}
	return false
}

// IsSettled reports whether all commands and messages have reached their groups, or other
// members of Shared Subscriptions.
func (p *Streams) IsSettled() bool {
	for _, g := range p.groups.All {
		if !g.source.backlog.isSettled() {
			return false
		}
	}
	return p.redispatcher.pending.Load() == 0
}

// Wait returns how long the oldest batch has waited for a group's answer, and how many
// commands wait to be sent.
func (p *Streams) Wait(group uint32) (oldest time.Duration, waiting int) {
	s := p.groups.Of(group).source
	return s.inflight.oldestAge(), s.backlog.size()
}

// RouteBytes is the approximate memory for the routes of transient subscribers.
func (p *Streams) RouteBytes() int { return p.Routes.bytes() }
