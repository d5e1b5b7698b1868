package leader

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// Leads has this node's leads, by shard, and answers requests to them. Safe for concurrent
// use.
type Leads struct {
	config  Config
	view    *routing.View
	usage   *usageCache
	disks   *diskCache
	reports *reportCache
	files   *historyFiles

	mu      sync.RWMutex
	byShard map[uint32]*Lead
}

// NewLeads returns the leads of a node, and makes them available to Registers.
func NewLeads(c Config) *Leads {
	l := &Leads{config: c, view: c.Peers.View(), files: newHistoryFiles(), byShard: make(map[uint32]*Lead)}
	l.usage = &usageCache{view: l.view, fetch: l.askSummary}
	l.disks = &diskCache{view: l.view, fetch: l.askSpace}
	l.reports = &reportCache{fetch: l.askReport, byGroup: map[uint32]cachedReport{}}
	c.Registers.readLocal = l.AcceptRetained
	return l
}

// get returns this node's lead of a shard, even before it is ready to serve; nil if there is
// none.
func (l *Leads) get(id uint32) *Lead {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.byShard[id]
}

// serving returns this node's lead of a shard if it is ready to serve, and nil otherwise.
func (l *Leads) serving(id uint32) *Lead {
	if lead := l.get(id); lead != nil && lead.shard.replica.Leads() {
		return lead
	}
	return nil
}

// Fenced tells all leads that the directory has fenced a process.
func (l *Leads) Fenced() {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, lead := range l.byShard {
		lead.fenceGrew.Set()
	}
}

// Run starts the lead of a shard. It is used as raftgroup.Config.Lead.
func (l *Leads) Run(ctx context.Context, g *raftgroup.Replica, term uint64) (wait func()) {
	lead := newLead(ctx, l, Replica{Replica: g}, term)
	lead.beginClock(ctx)
	l.mu.Lock()
	l.byShard[g.ID()] = lead
	l.mu.Unlock()
	lead.start()
	return func() {
		l.mu.Lock()
		if l.byShard[g.ID()] == lead {
			delete(l.byShard, g.ID())
		}
		l.mu.Unlock()
		lead.shard.tasks.Wait()
		lead.feeds.close()
	}
}

// AcceptAwait answers a question about the owners of sessions.
func (l *Leads) AcceptAwait(ctx context.Context, r *shoalpb.AwaitRequest) *shoalpb.AwaitReply {
	if lead := l.serving(r.Group); lead != nil {
		return lead.ownership.await(ctx, r)
	}
	return &shoalpb.AwaitReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
}

// AcceptRetained answers with a page of retained messages.
func (l *Leads) AcceptRetained(ctx context.Context, r *shoalpb.RetainedRequest) *shoalpb.RetainedReply {
	if lead := l.serving(r.Group); lead != nil {
		return lead.readRetained(ctx, r)
	}
	return &shoalpb.RetainedReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
}

// AcceptSessions answers with a page of sessions.
func (l *Leads) AcceptSessions(ctx context.Context, r *shoalpb.SessionsRequest) *shoalpb.SessionsReply {
	if lead := l.serving(r.Group); lead != nil && r.Connectors {
		return lead.readConnectors(ctx, r)
	} else if lead != nil && r.Queue != nil {
		return lead.answerQueue(ctx, r)
	} else if lead != nil && (r.Exact || r.Limit > 0) {
		lead.userLimits.follow(ctx, false) // so the answer has every change that has returned
		reply := lead.readSessions(ctx, r)
		lead.shard.replica.Read(func(m *Machine) {
			for _, i := range reply.Sessions {
				lead.addTimeLeft(m, i)
			}
		})
		return reply
	}
	return &shoalpb.SessionsReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
}

// askSummary returns what the leader of a shard says with every list of sessions, nil if it does not answer.
func (l *Leads) askSummary(ctx context.Context, group uint32) *shoalpb.SessionsReply {
	req := &shoalpb.SessionsRequest{Group: group, Exact: true} // matches no session
	if r := l.AcceptSessions(ctx, req); !r.NotLeader {
		return r
	}
	r, err := peers.AskLeader(ctx, l.config.Peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SessionsReply, error) {
		return p.Sessions(ctx, req)
	})
	if err != nil {
		return nil
	}
	return r
}

// UntilFull returns the time until the first queue of a shard is full, if queues grow as they have lately. ok is false
// if none grows, or if this node does not lead the shard.
func (l *Leads) UntilFull(group uint32) (left time.Duration, ok bool) {
	if lead := l.serving(group); lead != nil {
		if f := lead.forecast.Load(); f != nil && f.first.Left > 0 {
			return f.first.Left, true
		}
	}
	return 0, false
}

// Waiting says which messages of a topic wait in a client's queue. leads is false if this node
// does not lead the client's shard.
func (l *Leads) Waiting(ctx context.Context, group uint32, client, topic string) (w session.Waiting, leads bool) {
	if lead := l.serving(group); lead != nil {
		return lead.findWaiting(ctx, client, topic)
	}
	return w, false
}

// ShareMembers returns members of a Shared Subscription in the shards that this node leads, at
// most limit of each. takers are those that got the latest message of a topic, if that is known.
func (l *Leads) ShareMembers(share, topic string, limit int) (clients, takers []string) {
	l.mu.RLock()
	leads := slices.Collect(maps.Values(l.byShard))
	l.mu.RUnlock()
	for _, lead := range leads {
		if !lead.shard.replica.Leads() {
			continue
		}
		lead.shard.replica.Read(func(m *Machine) {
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
	if lead := l.serving(r.Group); lead != nil && r.Limit > 0 {
		return lead.readRegisters(ctx, r)
	}
	return &shoalpb.RegistersReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
}

// AcceptSettle answers when the shard's retained messages have reached their targets. With r.All it
// answers when all of the shard's messages have: see Lead.awaitIdle.
func (l *Leads) AcceptSettle(ctx context.Context, r *shoalpb.SettleRequest) *shoalpb.SettleReply {
	lead := l.serving(r.Group)
	if lead == nil {
		return &shoalpb.SettleReply{NotLeader: true}
	}
	var err error
	if r.All {
		err = lead.awaitIdle(ctx, r.Fence)
	} else {
		err = lead.awaitRetainedSettled(ctx, r.Fence)
	}
	return &shoalpb.SettleReply{NotLeader: errors.Is(err, raftgroup.ErrNotLeader), Pending: err != nil}
}

// AcceptTransfer sends the sessions of a transfer's slots to the receiving shard. It returns when that
// shard has all of them.
func (l *Leads) AcceptTransfer(ctx context.Context, t *shoalpb.Transfer) *shoalpb.TransferReply {
	lead := l.serving(t.From)
	if lead == nil || lead.confirmLeadership(ctx) != nil {
		return &shoalpb.TransferReply{NotLeader: true, Leader: l.config.Peers.Hint(t.From)}
	}
	s := slotSender{lead.shard, func(ctx context.Context, r *shoalpb.ArriveRequest) (*shoalpb.ArriveReply, error) {
		if reply := l.AcceptArrive(ctx, r); !reply.NotLeader {
			return reply, nil
		}
		return peers.AskLeader(ctx, l.config.Peers, r.Group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.ArriveReply, error) {
			return p.Arrive(ctx, r)
		})
	}}
	reply, err := s.send(ctx, t)
	if err != nil {
		return &shoalpb.TransferReply{Error: err.Error()}
	}
	return reply
}

// AcceptArrive takes sessions from another shard.
func (l *Leads) AcceptArrive(ctx context.Context, r *shoalpb.ArriveRequest) *shoalpb.ArriveReply {
	if lead := l.serving(r.Group); lead != nil {
		return commitArrival(ctx, lead.shard.replica, r.Arrival)
	}
	return &shoalpb.ArriveReply{NotLeader: true, Leader: l.config.Peers.Hint(r.Group)}
}

// Hold prepares a shard for a backup: until ctx ends, its outboxes keep what it has sent to
// other shards. ready is called with this node's term as the shard's leader, when everything that
// was acknowledged before the call has reached its target shards.
func (l *Leads) Hold(ctx context.Context, group uint32, ready func(term uint64) error) error {
	lead := l.serving(group)
	if lead == nil || lead.confirmLeadership(ctx) != nil {
		return raftgroup.ErrNotLeader
	}
	l.config.Step(ctx, "hold")
	return lead.outboxes.holdForBackup(ctx, func() error { return ready(lead.shard.term) })
}
