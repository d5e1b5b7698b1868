package leader

import (
	"context"
	"fmt"
	"sync"
	"time"

	peerpb "github.com/shoalmq/shoal/proto/peer"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// settlings lets concurrent callers share one settle, for each shard that has the registers.
type settlings struct {
	mu sync.Mutex
	by map[uint32]*task.Together
}

func (s *settlings) of(register uint32) *task.Together {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.by == nil {
		s.by = make(map[uint32]*task.Together)
	}
	if s.by[register] == nil {
		s.by[register] = &task.Together{Pace: settleEvery}
	}
	return s.by[register]
}

// settle waits until the shard's retained messages have reached their targets: first the announcement that is under way
// and the due messages that are getting their targets, then those in the outbox. It confirms the leadership first, because
// a deposed leader does not know of later messages.
func (l *reader) settle(ctx context.Context, fence uint64) error {
	if l.confirmed(ctx) != nil {
		return raftgroup.ErrNotLeader
	}
	var mark shard.Retaining
	announced, matched := l.announcer.begun.Load(), l.dispatcher.begun.Load()
	steps := []func(m *Machine) bool{
		func(*Machine) bool { return l.announcer.ended.Load() >= announced },
		func(m *Machine) bool { mark = m.RetainedDue(); return m.FenceNumber() >= fence },
		func(m *Machine) bool {
			sent, ok := m.RetainedSent(mark)
			if ok = ok || l.dispatcher.hasDecided(matched); ok {
				mark = sent
			}
			return ok
		},
		func(m *Machine) bool { return m.RetainedAnswered(mark, l.outboxes.answered) },
	}
	for _, step := range steps {
		for {
			ok := false
			l.g.Read(func(m *Machine) { ok = step(m) })
			if ok {
				break
			}
			if task.Pause(ctx, settlePace); ctx.Err() != nil {
				return ctx.Err()
			}
			if l.tasks.Context().Err() != nil {
				return raftgroup.ErrNotLeader
			}
		}
	}
	return nil
}

// quiet waits until the shard pauses and nothing of it is on the way to others: all outboxes are empty,
// and dead processes have left nothing. No backup may need the entries of the outboxes.
func (l *Lead) quiet(ctx context.Context, fence uint64) error {
	if l.reader.confirmed(ctx) != nil {
		return raftgroup.ErrNotLeader
	}
	for {
		ok := l.hasMatched()
		l.g.Read(func(m *Machine) {
			paused, _ := m.Pause()
			ok = ok && m.FenceNumber() >= fence && paused != 0 && m.IsQuiet()
		})
		if ok && l.outboxes.holds.Load() == 0 {
			return nil
		}
		if task.Pause(ctx, settlePace); ctx.Err() != nil {
			return ctx.Err()
		}
		if l.tasks.Context().Err() != nil {
			return raftgroup.ErrNotLeader
		}
	}
}

// hasMatched reports whether all proposals are committed whose targets were looked up before this node
// paused. After the pause they would go to shards that do not have the sessions any more.
func (l *Lead) hasMatched() bool {
	if l.announcer.ended.Load() < l.announcer.begun.Load() || !l.dispatcher.moving.TryRLock() {
		return false
	}
	l.dispatcher.moving.RUnlock()
	return true
}

// confirmed confirms the leadership. Concurrent callers share one confirmation.
func (l *reader) confirmed(ctx context.Context) error {
	if l.g.LeadsAlone() {
		return nil
	}
	return l.confirms.Do(ctx, l.tasks, l.confirm)
}

// confirm confirms the leadership, within confirmTimeout.
func (l *reader) confirm(parent context.Context) error {
	ctx, cancel := context.WithTimeout(parent, confirmTimeout)
	defer cancel()
	return l.g.Confirm(ctx)
}

const (
	// SettleAsk is how long a node may take to answer. The wait may take longer, until a shard
	// has a leader; then the node is asked again.
	SettleAsk = time.Second

	// settleEvery is the least time between two waits of a node. Each asks all nodes and shards,
	// so in a storm of SUBSCRIBEs many have to share one.
	settleEvery = 10 * time.Millisecond

	// searchPatience is how long a search waits for the nodes that have crowds of clients. They ask when
	// the same entry of the directory has become visible, so nearly at the same time.
	searchPatience = 30 * time.Millisecond

	// settlePace is how often a shard's leader checks again. An answer takes about as long as
	// a commit.
	settlePace = 2 * time.Millisecond
)

// callSettle asks another node. A node of an older build does not know the request; then there
// is nothing to wait for.
func callSettle(ctx context.Context, peer peerpb.PeerClient, req *shoalpb.SettleRequest) (*shoalpb.SettleReply, error) {
	r, err := peer.Settle(ctx, req)
	if status.Code(err) == codes.Unimplemented {
		return &shoalpb.SettleReply{}, nil
	}
	return r, err
}

const (
	// replayPause is the delay before a replay is tried again whose queue had no room.
	replayPause = time.Second
)

// confirmTimeout bounds one confirmation of leadership, so that requests to a deposed leader
// do not wait for long.
const confirmTimeout = 2 * time.Second

// settle waits for the retained publishes that are now on their way to registers: to those that a shard
// had at the birth of the cluster, or to all if register is 0. It returns when they are in their registers
// and with all matching subscribers.
func (r *Registers) settle(ctx context.Context, register uint32) error {
	err := r.settlings.of(register).Do(ctx, r.tasks, func(ctx context.Context) error {
		return r.settleNow(ctx, register, false)
	})
	if err != nil {
		return fmt.Errorf("wait for retained publishes: %w", err)
	}
	return nil
}

// settleNow is settle for one caller. sent: the processes need not be asked, because they have told the
// directory's leader that their publishes are with their targets.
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
	for began := task.BootTime(); ctx.Err() == nil; r.overdue.check(began, p.Node) {
		reply, err := r.askSettle(ctx, p.Node, req)
		if err == nil && !reply.Other && !reply.Pending {
			return nil
		}
		task.Pause(ctx, peers.RetryDelay)
	}
	return parent.Err()
}

func (r *Registers) askSettle(parent context.Context, node string, req *shoalpb.SettleRequest) (*shoalpb.SettleReply, error) {
	if node == r.peers.Node() {
		return r.accept(parent, req), nil
	}
	peer, err := r.peers.Client(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(parent, 2*SettleAsk)
	defer cancel()
	return callSettle(ctx, peer, req)
}

// settleShard asks the leader of a shard, on whichever node it is, until it has answered.
func (r *Registers) settleShard(ctx context.Context, group uint32, fence uint64) error {
	req := &shoalpb.SettleRequest{Group: group, Fence: fence}
	for began := task.BootTime(); ; r.overdue.check(began, raftgroup.Name(group)) {
		reply := r.accept(ctx, req)
		var err error
		if reply.NotLeader {
			reply, err = peers.AskLeader(ctx, r.peers, group, func(ctx context.Context, p peerpb.PeerClient) (*shoalpb.SettleReply, error) {
				return callSettle(ctx, p, req)
			})
		}
		if err == nil && !reply.NotLeader && !reply.Pending {
			return nil
		}
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			return ctx.Err()
		}
	}
}
