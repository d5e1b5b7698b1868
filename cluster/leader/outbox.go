package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/sender"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// outboxSender sends the entries of a shard's outbox to one target, while this node leads the
// shard. It has no state that could be lost: a later leader starts again from the oldest entry
// left, and the target knows which entries it has.
type outboxSender struct {
	l      *outboxes
	target *shoalpb.Target
	wake   task.Signal
	read   func(after uint64, bytes int) (first uint64, commands []*shoalpb.Command, missing []shard.Missing)

	// Owned by run:
	leader peers.Search // finds the target if it is a group
	after  uint64       // last number sent on this stream
	taken  bool         // the target has accepted a run on this stream
	sent   []uint64     // last numbers of the unanswered batches
	reach  reach        // of the target if it is a process

	mu       sync.Mutex
	answered uint64 // last number that the target has answered
	refused  []*shoalpb.Answer
	removed  uint64 // last number whose removal is committed
	removing bool
}

// outboxes sends the outbox of a shard, with one sender for each target. Safe for concurrent
// use.
type outboxes struct {
	*core
	outboxGrew task.Signal

	// holds counts the backups that need the entries for other shards: see hold.
	holds  atomic.Int32
	moving *sync.RWMutex // the dispatcher's

	// former has the last numbers that former leaders may have sent to processes.
	former map[outboxKey]uint64

	mu      sync.Mutex
	senders map[outboxKey]*outboxSender
}

// outboxKey identifies a target of an outbox.
type outboxKey struct {
	group uint32
	node  string
	boot  uint64
}

func KeyOf(t *shoalpb.Target) outboxKey { return outboxKey{t.Group, t.Node, t.Boot} }

// runOutbox starts or wakes a sender for every target that has entries.
func (l *outboxes) runOutbox(ctx context.Context) {
	for {
		select {
		case <-l.outboxGrew:
		case <-ctx.Done():
			return
		}
		var targets []*shoalpb.Target
		l.g.Read(func(m *Machine) {
			m.OutboxTargets(func(t *shoalpb.Target) bool {
				targets = append(targets, t)
				return true
			})
		})
		for _, t := range targets {
			l.sender(t).wake.Set()
		}
	}
}

func (l *outboxes) sender(t *shoalpb.Target) *outboxSender {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.senders[KeyOf(t)]
	if s == nil {
		s = newOutboxSender(l, t)
		l.senders[KeyOf(t)] = s
		l.tasks.Run(s.run)
	}
	return s
}

func newOutboxSender(l *outboxes, t *shoalpb.Target) *outboxSender {
	s := &outboxSender{l: l, target: t, wake: task.NewSignal(), leader: peers.NewSearch(l.c.Peers, t.Group)}
	s.read = s.readOutbox
	return s
}

// run sends until the lead ends or the target process is fenced.
func (s *outboxSender) run(ctx context.Context) {
	o := peers.ToGroup
	if s.target.Node != "" {
		o = peers.ToProcess
	}
	sender.Run(ctx, s, o)
}

// Wait implements sender.Stream.
func (s *outboxSender) Wait(ctx context.Context) bool {
	for ctx.Err() == nil {
		fences := s.l.view.Fences.Next()
		if s.over() {
			return false
		}
		if s.some() {
			return true
		}
		select {
		case <-s.wake:
		case <-fences:
		case <-ctx.Done():
		}
	}
	return false
}

// over reports whether the target process is fenced, so that its outbox is gone. It then
// removes the sender.
func (s *outboxSender) over() bool {
	if !s.isFenced() || s.l.behind() {
		return false
	}
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	delete(s.l.senders, KeyOf(s.target))
	return true
}

func (s *outboxSender) isFenced() bool {
	return s.target.Node != "" && s.l.view.IsFenced(routing.Process{Node: s.target.Node, Boot: s.target.Boot})
}

// some reports whether entries are left.
func (s *outboxSender) some() bool {
	_, commands, _ := s.read(0, 1)
	return len(commands) > 0
}

// readOutbox reads the entries that follow number after.
func (s *outboxSender) readOutbox(after uint64, bytes int) (first uint64, commands []*shoalpb.Command, missing []shard.Missing) {
	now := s.l.g.Clock().Now()
	s.l.g.Read(func(m *Machine) {
		if m.term <= s.l.term { // else another node leads, and counts what it sends: see reached
			first, commands, missing = m.Outbox(s.target, after, bytes, now)
		}
	})
	return first, commands, missing
}

// Dial implements sender.Stream.
func (s *outboxSender) Dial(ctx context.Context) (outboxPipe, error) {
	if s.target.Node == "" {
		p, err := peers.DialGroup(ctx, &s.leader)
		return &groupOutbox{s: s, pipe: p}, err
	}
	p, err := s.l.c.Processes.DialForward(ctx, routing.Process{Node: s.target.Node, Boot: s.target.Boot})
	return &nodeOutbox{s: s, pipe: p}, err
}

// Begin implements sender.Stream.
func (s *outboxSender) Begin() { s.after, s.sent, s.taken = 0, nil, false }

// Wake implements sender.Stream.
func (s *outboxSender) Wake() <-chan struct{} { return s.wake }

// Next implements sender.Stream. It returns runs, with up to BatchesInFlight unanswered. The
// first run on a stream goes alone until it is accepted. A recovered target adopts the first
// number that it accepts (stream.In.Adopt). So it must not accept the second run after it has
// refused the first, for a fence that it learns of in between.
func (s *outboxSender) Next() (run outboxRun, some bool) {
	if len(s.sent) == peers.BatchesInFlight || len(s.sent) > 0 && !s.taken {
		return run, false
	}
	first, commands, missing := s.read(s.after, outboxBatchBytes)
	if len(missing) > 0 {
		if commands = s.complete(commands, missing); len(commands) == 0 {
			time.AfterFunc(peers.RetryDelay, s.wake.Set)
		}
	}
	if len(commands) == 0 {
		return run, false
	}
	s.after = first + uint64(len(commands)) - 1
	s.sent = append(s.sent, s.after)
	return outboxRun{first, commands}, true
}

// Take implements sender.Stream.
func (s *outboxSender) Take(r outboxReply) error {
	if r.refusal != shoalpb.Refusal_REFUSAL_NONE || len(s.sent) == 0 {
		return peers.ErrAgain
	}
	s.done(s.sent[0], r.refused)
	s.sent, s.taken = s.sent[1:], true
	return nil
}

// Owed implements sender.Stream.
func (s *outboxSender) Owed() bool { return len(s.sent) > 0 }

// Tick implements sender.Stream.
func (s *outboxSender) Tick() {}

// Left implements sender.Stream.
func (s *outboxSender) Left(err error) time.Duration {
	s.leader.Left(err)
	return 0
}

// complete reads the messages that are no longer in memory. If one is missing, its entry has
// been answered meanwhile. Then the run ends before that entry, and the rest is read again.
func (s *outboxSender) complete(commands []*shoalpb.Command, missing []shard.Missing) []*shoalpb.Command {
	now := s.l.g.Clock().Now()
	numbers := make([]uint64, len(missing))
	for i, x := range missing {
		numbers[i] = x.Body
	}
	found := s.l.load(numbers)
	for _, x := range missing {
		m, ok := found[x.Body]
		if !ok {
			return commands[:x.Index]
		}
		left := shard.Remaining(m.Message, m.at, now)
		if c := commands[x.Index]; c.Retain != nil {
			c.Retain.Message = left
		} else {
			c.Append.Message = left
		}
	}
	return commands
}

// answered returns the last number that a target has answered in this term. A backup may keep its entries for seconds: see
// hold. New subscriptions do not wait for that.
func (l *outboxes) answered(t *shoalpb.Target) uint64 {
	l.mu.Lock()
	s := l.senders[KeyOf(t)]
	l.mu.Unlock()
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.answered
}

// done removes the entries that the target has answered, in the background and with one
// proposal at a time.
func (s *outboxSender) done(last uint64, refused []*shoalpb.Answer) {
	s.mu.Lock()
	s.refused = append(s.refused, refused...)
	s.answered = max(s.answered, last)
	start := !s.removing
	s.removing = true
	s.mu.Unlock()
	if start {
		s.l.tasks.Run(s.remove)
	}
}

// hold keeps the entries for other shards in the outboxes until ctx ends, also those that have
// been answered. So if all shards are copied meanwhile, each message on its way is in the copy
// of its sender or in that of its target. Due messages stay where they are: they would leave no
// entry in a copy that is made before, and would be in two copies. hold first waits until the
// present entries have been answered. Then it calls ready.
func (l *outboxes) hold(ctx context.Context, ready func() error) error {
	l.moving.RLock() // waits for one commit
	defer l.moving.RUnlock()
	marks := make(map[uint32]uint64)
	l.g.Read(func(m *Machine) {
		m.SentToShards(func(group uint32, _, next uint64) { marks[group] = next })
	})
	for answered := false; !answered; task.Pause(ctx, settlePace) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if l.tasks.Context().Err() != nil {
			return raftgroup.ErrNotLeader
		}
		answered = true
		l.g.Read(func(m *Machine) {
			m.SentToShards(func(group uint32, first, _ uint64) { answered = answered && first >= marks[group] })
		})
	}
	l.holds.Add(1)
	defer l.holds.Add(-1)
	// Sessions must not be in two shards of the backup, or in none. No transfer ends from now on: see
	// Lead.quiet.
	for paused := uint64(1); paused != 0 && ctx.Err() == nil; {
		if l.g.Read(func(m *Machine) { paused, _ = m.Pause() }); paused != 0 {
			task.Pause(ctx, settlePace)
		}
	}
	if err := ready(); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-l.tasks.Context().Done():
		return raftgroup.ErrNotLeader
	}
}

// settled returns up to which number no leader sends the entries again: their removal is committed. The
// target needs to remember its answers to the others only.
func (s *outboxSender) settled() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.removed
}

func (s *outboxSender) remove(ctx context.Context) {
	commit := s.l.g.Commit
	if s.target.Group == 0 && s.target.Node == "" { // no client waits until changes of routes are removed
		commit = raftgroup.Joined{Replica: s.l.g.Replica}.Commit
	}
	for {
		s.mu.Lock()
		upTo, refused := s.answered, s.refused
		if upTo == s.removed || ctx.Err() != nil {
			s.removing = false
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		for s.target.Group > 0 && s.l.holds.Load() > 0 && ctx.Err() == nil {
			task.Pause(ctx, settlePace)
		}
		_, err := commit(ctx, &shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: s.target, UpTo: upTo, Refused: refused}})
		if err != nil {
			task.Pause(ctx, peers.RetryDelay)
			continue
		}
		s.mu.Lock()
		s.removed, s.refused = upTo, s.refused[len(refused):]
		s.mu.Unlock()
	}
}
