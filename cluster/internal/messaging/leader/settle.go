package leader

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
	peerpb "github.com/shoalmq/shoal/proto/peer"
)

// sharedSettles lets concurrent callers share one wait for retained publishes, for each shard that has registers.
type sharedSettles struct {
	mu         sync.Mutex
	byRegister map[uint32]*task.Together
}

func (s *sharedSettles) of(register uint32) *task.Together {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRegister == nil {
		s.byRegister = make(map[uint32]*task.Together)
	}
	if s.byRegister[register] == nil {
		s.byRegister[register] = &task.Together{Pace: settleMinInterval}
	}
	return s.byRegister[register]
}

// awaitRetainedSettled waits until the shard's retained messages have reached their targets: first the announcement that is under way
// and the due messages that are getting their targets, then those in the outbox. It confirms the leadership first, because
// a deposed leader does not know of later messages.
func (l *Lead) awaitRetainedSettled(ctx context.Context, fence uint64) error {
	if l.confirmLeadership(ctx) != nil {
		return raftgroup.ErrNotLeader
	}
	var mark shard.Retaining
	announced, matched := l.announcer.begun.Load(), l.dispatcher.begun.Load()
	steps := []func(m *Machine) bool{
		func(*Machine) bool { return l.announcer.decided.Load() >= announced },
		func(m *Machine) bool { mark = m.RetainedDue(); return m.FenceNumber() >= fence },
		func(m *Machine) bool {
			sent, ok := m.RetainedSent(mark)
			if ok = ok || l.dispatcher.hasDecided(matched); ok {
				mark = sent
			}
			return ok
		},
		func(m *Machine) bool { return m.RetainedAnswered(mark, l.outboxes.lastAnswered) },
	}
	for _, step := range steps {
		err := l.shard.poll(ctx, func() (ok bool) {
			l.shard.replica.Read(func(m *Machine) { ok = step(m) })
			return ok
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitIdle waits until the shard is paused for a transfer and none of its messages is in transit: all outboxes are
// empty, and dead processes have left nothing. It also waits until no backup holds the outboxes.
func (l *Lead) awaitIdle(ctx context.Context, fence uint64) error {
	if l.confirmLeadership(ctx) != nil {
		return raftgroup.ErrNotLeader
	}
	return l.shard.poll(ctx, func() bool {
		ok := l.hasCommittedMatches()
		l.shard.replica.Read(func(m *Machine) {
			paused, _ := m.Pause()
			ok = ok && m.FenceNumber() >= fence && paused != 0 && m.IsQuiet()
		})
		return ok && l.outboxes.backupHolds.Load() == 0
	})
}

// hasCommittedMatches reports whether all proposals are committed whose targets were looked up before this node
// paused. After the pause they would go to shards that do not have the sessions any more.
func (l *Lead) hasCommittedMatches() bool {
	if l.announcer.decided.Load() < l.announcer.begun.Load() || !l.dispatcher.dispatchMu.TryRLock() {
		return false
	}
	l.dispatcher.dispatchMu.RUnlock()
	return true
}

// confirmLeadership confirms the leadership. Concurrent callers share one confirmation.
func (l *Lead) confirmLeadership(ctx context.Context) error {
	if l.shard.replica.LeadsAlone() {
		return nil
	}
	return l.confirms.Do(ctx, l.shard.tasks, l.confirmOnce)
}

// confirmOnce confirms the leadership, within confirmTimeout.
func (l *Lead) confirmOnce(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, confirmTimeout)
	defer cancel()
	return l.shard.replica.Confirm(ctx)
}

// settle waits until the retained publishes that are now in transit are in their registers, and with all matching
// subscribers. It waits for all of them if register is 0, and otherwise for those whose topics that shard had when the
// cluster was created.
func (r *Registers) settle(ctx context.Context, register uint32) error {
	err := r.settles.of(register).Do(ctx, r.tasks, func(ctx context.Context) error {
		return r.settleNow(ctx, register, false)
	})
	if err != nil {
		return fmt.Errorf("wait for retained publishes: %w", err)
	}
	return nil
}

// settleNow is settle for one caller. If sent is true, the processes need not be asked, because they have told the
// directory's leader that their publishes have reached their targets.
func (r *Registers) settleNow(parent context.Context, register uint32, sent bool) error {
	ctx, cancel := context.WithTimeout(parent, AwayTimeout)
	defer cancel()
	var processes []routing.Process
	shards := 0
	r.view.Read(func(d *routing.Machine) {
		shards = int(d.Shards())
		for _, x := range d.Nodes() {
			if x.Up {
				processes = append(processes, routing.Process{Node: x.Info.Node, Boot: x.Info.Boot})
			}
		}
	})
	if !sent {
		err := task.Parallel(len(processes), func(i int) error { return r.settleProcess(ctx, processes[i], register) })
		if err != nil {
			return err
		}
	}
	fence := r.view.KnownFence()
	return task.Parallel(shards, func(i int) error { return r.settleShard(ctx, uint32(i+1), fence) })
}

// settleProcess asks a process until it has answered or is fenced. If the node has another
// boot by now, p is fenced as soon as this directory copy knows it.
func (r *Registers) settleProcess(parent context.Context, p routing.Process, register uint32) error {
	ctx, over := r.view.WhileAlive(parent, p)
	defer over()
	req := &shoalpb.SettleRequest{Register: register, Node: p.Node, Boot: p.Boot}
	for began := task.BootTime(); ctx.Err() == nil; r.slowReads.check(began, p.Node) {
		reply, err := r.askSettle(ctx, p.Node, req)
		if err == nil && !reply.Other && !reply.Pending {
			return nil
		}
		askLonger(req, reply)
		task.Pause(ctx, peers.RetryDelay)
	}
	return parent.Err()
}

func (r *Registers) askSettle(parent context.Context, node string, req *shoalpb.SettleRequest) (*shoalpb.SettleReply, error) {
	if node == r.peers.Node() {
		return r.settleLocal(parent, req), nil
	}
	peer, err := r.peers.Client(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(parent, PatienceOf(req)+SettleAsk)
	defer cancel()
	return peer.Settle(ctx, req)
}

// settleShard asks the leader of a shard, on whichever node it is, until it has answered.
func (r *Registers) settleShard(ctx context.Context, group uint32, fence uint64) error {
	req := &shoalpb.SettleRequest{Group: group, Fence: fence}
	for began := task.BootTime(); ; r.slowReads.check(began, shoalpb.GroupName(group)) {
		reply := r.settleLocal(ctx, req)
		var err error
		if reply.NotLeader && req.PatienceMs > 0 { // AskLeader would give up too early
			reply, err = r.askSettle(ctx, r.peers.Leader(group), req)
		} else if reply.NotLeader {
			reply, err = peers.AskLeader(ctx, r.peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SettleReply, error) {
				return p.Settle(ctx, req)
			})
		}
		if err == nil && !reply.NotLeader && !reply.Pending {
			return nil
		}
		askLonger(req, reply)
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// PatienceOf returns how long a node may wait before it answers a request with Pending.
func PatienceOf(req *shoalpb.SettleRequest) time.Duration {
	return min(max(time.Duration(req.PatienceMs)*time.Millisecond, SettleAsk), AwayTimeout)
}

// askLonger doubles the patience of a request that was answered with Pending, and resets it after a failure. Each request waits for
// the publishes that are under way when it arrives. So if they never stop, and each takes longer than the patience, no request would succeed.
func askLonger(req *shoalpb.SettleRequest, reply *shoalpb.SettleReply) {
	longer := 2 * PatienceOf(req)
	if req.PatienceMs = 0; reply.GetPending() && !reply.NotLeader {
		req.PatienceMs = uint32(longer.Milliseconds())
	}
}
