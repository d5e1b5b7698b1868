package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// outboxes sends the outbox of a shard, with one sender for each target. Safe for concurrent
// use.
type outboxes struct {
	shard      *ledShard
	outboxGrew task.Signal

	// backupHolds counts the backups that need the entries for other shards: see holdForBackup.
	backupHolds atomic.Int32
	dispatchMu  *sync.RWMutex // see dispatcher

	// sentByFormerLeads has the last numbers that former leaders may have sent to processes. Lead.start fills it.
	sentByFormerLeads map[outboxKey]uint64

	mu      sync.Mutex
	senders map[outboxKey]*outboxSender
}

func newOutboxes(s *ledShard, dispatchMu *sync.RWMutex) *outboxes {
	return &outboxes{
		shard: s, outboxGrew: task.NewSignal(), dispatchMu: dispatchMu,
		sentByFormerLeads: make(map[outboxKey]uint64), senders: make(map[outboxKey]*outboxSender),
	}
}

// outboxKey identifies a target of an outbox.
type outboxKey struct {
	group uint32
	node  string
	boot  uint64
}

// KeyOf returns a comparable value that identifies a target.
func KeyOf(t *shoalpb.Target) outboxKey { return outboxKey{t.Group, t.Node, t.Boot} }

// runOutbox starts or wakes a sender for every target that has entries.
func (o *outboxes) runOutbox(ctx context.Context) {
	o.senderFor(&shoalpb.Target{}) // it greets the directory
	for {
		select {
		case <-o.outboxGrew:
		case <-ctx.Done():
			return
		}
		var targets []*shoalpb.Target
		o.shard.replica.Read(func(m *Machine) {
			m.OutboxTargets(func(t *shoalpb.Target) bool {
				targets = append(targets, t)
				return true
			})
		})
		for _, t := range targets {
			o.senderFor(t).wake.Set()
		}
	}
}

// senderFor returns the sender to a target, and starts it if there is none.
func (o *outboxes) senderFor(t *shoalpb.Target) *outboxSender {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.senders[KeyOf(t)]
	if s == nil {
		s = newOutboxSender(o.shard, t, &o.backupHolds)
		o.senders[KeyOf(t)] = s
		o.shard.tasks.Run(func(ctx context.Context) {
			if s.run(ctx); s.targetGone {
				o.removeSender(t)
			}
		})
	}
	return s
}

func (o *outboxes) removeSender(t *shoalpb.Target) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.senders, KeyOf(t))
}

// lastAnswered returns the last number that a target has answered in this term. New subscriptions wait for that, and not
// for the removal of the entries, which a backup may delay for seconds: see holdForBackup.
func (o *outboxes) lastAnswered(t *shoalpb.Target) uint64 {
	o.mu.Lock()
	s := o.senders[KeyOf(t)]
	o.mu.Unlock()
	if s == nil {
		return 0
	}
	return s.answers.lastAnswered()
}

// holdForBackup keeps the entries for other shards in the outboxes until ctx ends, even if they have been answered. So
// if all shards are copied meanwhile, each message in transit is in the copy of its sender or in that of its target.
// It also stops the dispatcher: a due message that got its targets now could be in two copies, with no outbox entry
// that shows it. holdForBackup first waits until the present entries have been answered. Then it calls ready.
func (o *outboxes) holdForBackup(ctx context.Context, ready func() error) error {
	o.dispatchMu.RLock() // waits for one commit
	defer o.dispatchMu.RUnlock()
	marks := make(map[uint32]uint64)
	o.shard.replica.Read(func(m *Machine) {
		m.SentToShards(func(group uint32, _, next uint64) { marks[group] = next })
	})
	for answered := false; !answered; task.Pause(ctx, settlePollInterval) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if o.shard.tasks.Context().Err() != nil {
			return raftgroup.ErrNotLeader
		}
		answered = true
		o.shard.replica.Read(func(m *Machine) {
			m.SentToShards(func(group uint32, first, _ uint64) { answered = answered && first >= marks[group] })
		})
	}
	o.backupHolds.Add(1)
	defer o.backupHolds.Add(-1)
	// Sessions must not be in two shards of the backup, or in none. No transfer ends from now on: see
	// Lead.awaitIdle.
	for paused := uint64(1); paused != 0 && ctx.Err() == nil; {
		if o.shard.replica.Read(func(m *Machine) { paused, _ = m.Pause() }); paused != 0 {
			task.Pause(ctx, settlePollInterval)
		}
	}
	if err := ready(); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-o.shard.tasks.Context().Done():
		return raftgroup.ErrNotLeader
	}
}

// sentToFenced returns how much of their outboxes fenced processes may have received, from this leader or former
// ones. They get nothing more: see nodeOutbox.Send.
func (o *outboxes) sentToFenced() (list []*shoalpb.OutboxSent) {
	o.shard.replica.Read(func(m *Machine) {
		m.SentToProcesses(func(t *shoalpb.Target, _ uint64) { list = append(list, &shoalpb.OutboxSent{Target: t}) })
	})
	list = slices.DeleteFunc(list, func(x *shoalpb.OutboxSent) bool {
		return !o.shard.isFenced(x.Target)
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, x := range list {
		x.Last = o.sentByFormerLeads[KeyOf(x.Target)]
		if s := o.senders[KeyOf(x.Target)]; s != nil {
			x.Last = max(x.Last, s.forwarded.lastSent.Load())
			if ends := s.forwarded.refusedFrom.Load(); ends > 0 {
				x.Last = min(x.Last, ends-1)
			}
		}
	}
	return list
}
