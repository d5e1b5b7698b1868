package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Leads has this node's leads, by shard, and answers requests to them. Safe for concurrent
// use.
type Leads struct {
	c      Config
	view   *routing.View
	census *census

	mu sync.RWMutex
	by map[uint32]*Lead
}

// NewLeads returns the leads of a node, and makes them available to Registers.
func NewLeads(c Config) *Leads {
	l := &Leads{c: c, view: c.Peers.View(), by: make(map[uint32]*Lead)}
	l.census = &census{view: l.view, ask: l.askUsage}
	c.Registers.leads = l
	return l
}

// now returns this node's lead of a shard, even before it is ready to serve; nil if there is
// none.
func (l *Leads) now(id uint32) *Lead {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.by[id]
}

// of returns this node's lead of a shard if it is ready to serve, and nil otherwise.
func (l *Leads) of(id uint32) *Lead {
	if lead := l.now(id); lead != nil && lead.g.Leads() {
		return lead
	}
	return nil
}

// Fenced tells all leads that the directory has fenced a process.
func (l *Leads) Fenced() {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, lead := range l.by {
		lead.fencer.fenceGrew.Set()
	}
}

// Run starts the lead of a shard. It is used as raftgroup.Config.Lead.
func (l *Leads) Run(ctx context.Context, g *raftgroup.Replica, term uint64) (wait func()) {
	lead := newLead(ctx, &l.c, l.census, Replica{Replica: g}, term)
	lead.clock.beginClock(ctx)
	l.mu.Lock()
	l.by[g.ID()] = lead
	l.mu.Unlock()
	lead.start()
	return func() {
		l.mu.Lock()
		if l.by[g.ID()] == lead {
			delete(l.by, g.ID())
		}
		l.mu.Unlock()
		lead.tasks.Wait()
		lead.feeds.end()
	}
}

// AcceptAwait answers a question about the owners of sessions.
func (l *Leads) AcceptAwait(ctx context.Context, r *shoalpb.AwaitRequest) *shoalpb.AwaitReply {
	if lead := l.of(r.Group); lead != nil {
		return lead.ownership.await(ctx, r)
	}
	return &shoalpb.AwaitReply{NotLeader: true, Leader: l.c.Peers.Hint(r.Group)}
}

// AcceptRetained answers with a page of retained messages.
func (l *Leads) AcceptRetained(ctx context.Context, r *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	if lead := l.of(r.Group); lead != nil {
		return lead.reader.readRetained(ctx, r)
	}
	return &shoalpb.RetainedReply{NotLeader: true, Leader: l.c.Peers.Hint(r.Group)}
}

// AcceptSessions answers with a page of sessions.
func (l *Leads) AcceptSessions(ctx context.Context, r *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	if lead := l.of(r.Group); lead != nil && r.Connectors {
		return lead.reader.readConnectors(ctx, r)
	} else if lead != nil && (r.Exact || r.Limit > 0) {
		return lead.reader.readSessions(ctx, r)
	}
	return &shoalpb.SessionsReply{NotLeader: true, Leader: l.c.Peers.Hint(r.Group)}
}

// askUsage asks the leader of a shard how much of the limit for all queues it uses. It returns nil if that is not known.
func (l *Leads) askUsage(ctx context.Context, group uint32) *uint64 {
	req := &shoalpb.SessionsRequest{Group: group, Exact: true} // of no session
	if r := l.AcceptSessions(ctx, req); !r.NotLeader {
		return r.Queued
	}
	r, err := peers.AskLeader(ctx, l.c.Peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SessionsReply, error) {
		return p.Sessions(ctx, req)
	})
	if err != nil {
		return nil
	}
	return r.Queued
}

// UntilFull returns the time until the first queue of a shard is full, if queues grow as they have lately. ok is false
// if none grows, or if this node does not lead the shard.
func (l *Leads) UntilFull(group uint32) (left time.Duration, ok bool) {
	if lead := l.of(group); lead != nil {
		if f := lead.forecaster.latest.Load(); f != nil {
			return f.left, true
		}
	}
	return 0, false
}

// Waiting says which messages of a topic wait in a client's queue. leads is false if this node
// does not lead the client's shard.
func (l *Leads) Waiting(ctx context.Context, group uint32, client, topic string) (w session.Waiting, leads bool) {
	if lead := l.of(group); lead != nil {
		return lead.reader.waiting(ctx, client, topic)
	}
	return w, false
}

// ShareMembers returns members of a Shared Subscription in the shards that this node leads, at
// most limit of each. takers are those that got the latest message of a topic, if that is known.
func (l *Leads) ShareMembers(share, topic string, limit int) (clients, takers []string) {
	l.mu.RLock()
	leads := slices.Collect(maps.Values(l.by))
	l.mu.RUnlock()
	for _, lead := range leads {
		if !lead.g.Leads() {
			continue
		}
		lead.g.Read(func(m *Machine) {
			list, taker := m.ShareMembers(share, topic, limit)
			if clients = append(clients, list...); taker != "" {
				takers = append(takers, taker)
			}
		})
	}
	return clients, takers
}

// AcceptRegisters answers with a page of information about retained messages.
func (l *Leads) AcceptRegisters(ctx context.Context, r *shoalpb.RegistersRequest) *shoalpb.RegistersReply {
	if lead := l.of(r.Group); lead != nil && r.Limit > 0 {
		return lead.reader.readRegisters(ctx, r)
	}
	return &shoalpb.RegistersReply{NotLeader: true, Leader: l.c.Peers.Hint(r.Group)}
}

// AcceptSettle answers when the shard's retained messages have reached their targets, or everything
// has: see Lead.quiet.
func (l *Leads) AcceptSettle(ctx context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
	lead := l.of(r.Group)
	if lead == nil {
		return &shoalpb.SettleReply{NotLeader: true}
	}
	var err error
	if r.All {
		err = lead.quiet(ctx, r.Fence)
	} else {
		err = lead.reader.settle(ctx, r.Fence)
	}
	return &shoalpb.SettleReply{NotLeader: errors.Is(err, raftgroup.ErrNotLeader), Pending: err != nil}
}

// AcceptTransfer sends the sessions of a transfer's slots to the other shard. It returns when that has
// all of them.
func (l *Leads) AcceptTransfer(ctx context.Context, t *shoalpb.Transfer) *shoalpb.TransferReply {
	lead := l.of(t.From)
	if lead == nil || lead.reader.confirmed(ctx) != nil {
		return &shoalpb.TransferReply{NotLeader: true, Leader: l.c.Peers.Hint(t.From)}
	}
	d := departures{lead.core, func(ctx context.Context, r *shoalpb.ArriveRequest) (*shoalpb.ArriveReply, error) {
		if reply := l.AcceptArrive(ctx, r); !reply.NotLeader {
			return reply, nil
		}
		return peers.AskLeader(ctx, l.c.Peers, r.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.ArriveReply, error) {
			return p.Arrive(ctx, r)
		})
	}}
	reply, err := d.send(ctx, t)
	if err != nil {
		return &shoalpb.TransferReply{Error: err.Error()}
	}
	return reply
}

// AcceptArrive takes sessions from another shard.
func (l *Leads) AcceptArrive(ctx context.Context, r *shoalpb.ArriveRequest) *shoalpb.ArriveReply {
	if lead := l.of(r.Group); lead != nil {
		return takeArrival(ctx, lead.g, r.Arrival)
	}
	return &shoalpb.ArriveReply{NotLeader: true, Leader: l.c.Peers.Hint(r.Group)}
}

// Hold prepares a shard for a backup: until ctx ends, its outboxes keep what it has sent to
// other shards. ready gets the term in which this node leads the shard. All that was
// acknowledged before the call has reached its shards then.
func (l *Leads) Hold(ctx context.Context, group uint32, ready func(term uint64) error) error {
	lead := l.of(group)
	if lead == nil || lead.reader.confirmed(ctx) != nil {
		return raftgroup.ErrNotLeader
	}
	l.c.Step(ctx, "hold")
	return lead.outboxes.hold(ctx, func() error { return ready(lead.term) })
}
