package outbound

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/sender"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// source is the stream of commands from this process to one group. Everybody may add to its
// backlog. The rest belongs to the goroutine of run: it moves commands from the backlog to the
// flights, sends these to the group's leader, and sends them again to each new leader until
// they are answered.
type source struct {
	backlog
	flights flights

	name    string
	log     *slog.Logger
	met     func(fence uint64)              // receives the target's fence number
	heard   func(index uint64)              // receives an index of the target's log
	fenced  func()                          // called when the boot is fenced
	full    func(targets []*shoalpb.Target) // receives the targets whose outboxes are full
	patient func() bool                     // Config.AwaitsDisk

	leader  peers.Search  // of the group
	over    bool          // the boot is fenced
	trouble string        // the last trouble that was logged
	retry   time.Duration // delay before the next stream, because of trouble
	// silent is since when no leader of the group has taken anything, on the boot-time clock; 0 if one has.
	// tried is when something has last waited in vain.
	silent, tried atomic.Int64
	// answered is when the group last took a batch, or a pause ended, on the same clock.
	answered atomic.Int64
}

func newSource(target uint32, cycle *round.Cycle) *source {
	return &source{backlog: backlog{cycle: cycle, wake: task.NewSignal()}, flights: flights{target: target, next: 1}}
}

// run sends until ctx ends. Then all commands that are left fail.
func (s *source) run(ctx context.Context) {
	defer s.fail(session.ErrNotOwner)
	o := peers.ToGroup
	o.Tick = time.Second
	sender.Run(ctx, s, o)
}

// Wait implements sender.Stream. If the process is fenced, it blocks until ctx ends, and then
// run answers the waiting commands.
func (s *source) Wait(ctx context.Context) bool {
	if s.over {
		<-ctx.Done()
	}
	return ctx.Err() == nil && (len(s.flights.list) > 0 || s.backlog.wait(ctx))
}

// Dial implements sender.Stream.
func (s *source) Dial(ctx context.Context) (peers.BatchPipe, error) {
	return peers.DialGroup(ctx, &s.leader)
}

// Begin implements sender.Stream. All unanswered batches are sent again; the target knows
// which of them it has.
func (s *source) Begin() { s.flights.sent = 0 }

// Wake implements sender.Stream.
func (s *source) Wake() <-chan struct{} { return s.wake }

// Owed implements sender.Stream.
func (s *source) Owed() bool { return s.flights.sent > 0 }

// Tick implements sender.Stream.
func (s *source) Tick() { s.expire() }

// Left implements sender.Stream.
func (s *source) Left(err error) time.Duration {
	s.leader.Left(err)
	if len(s.flights.list) > 0 || s.backlog.size() > 0 {
		now := int64(task.BootTime())
		if s.silent.Load() == 0 || now-s.tried.Load() > int64(outdated) {
			s.silent.Store(now)
		}
		s.tried.Store(now)
	}
	s.expire()
	return s.retry
}

// Next implements sender.Stream. It returns batches, with up to BatchesInFlight unanswered.
func (s *source) Next() (*shoalpb.AppendRequest, bool) {
	f := &s.flights
	if f.sent == peers.BatchesInFlight {
		return nil, false
	}
	if f.sent == len(f.list) {
		if f.sent > 0 && !s.backlog.has(Now) {
			return nil, false
		}
		commands := s.backlog.take()
		if len(commands) == 0 {
			return nil, false
		}
		f.add(commands)
	}
	b := f.send()
	r := &shoalpb.AppendRequest{Group: f.target, Batch: b.data, Joined: b.joined}
	if b.joined {
		r.Brief = b.brief
		r.Sender, r.Again = f.node, (f.target == 0 || len(b.commands) >= regularCommands) && s.cycle.IsCrowded()
	}
	return r, true
}

// Take implements sender.Stream. r answers the oldest batch that was sent.
func (s *source) Take(r *shoalpb.AppendReply) error {
	a := r.Answer
	switch {
	case r.NotLeader:
		return peers.NotLeading(r.Leader)
	case a == nil || s.flights.sent == 0:
		s.log.Debug("batch not taken", "group", s.name, "why", r.Error)
		return peers.ErrNotTaken
	}
	s.full(a.Full)
	s.met(a.Fence)
	s.heard(a.Index)
	switch a.Refusal {
	case shoalpb.Refusal_REFUSAL_NONE:
		s.trouble, s.retry = "", 0
		s.silent.Store(0)
		s.answered.Store(int64(task.BootTime()))
		s.complete(a)
		return nil
	case shoalpb.Refusal_REFUSAL_FENCED:
		s.over = true
		s.fenced()
	case shoalpb.Refusal_REFUSAL_LIFE:
		s.complain("the group says that this batch is not for it, or for another life of it")
	case shoalpb.Refusal_REFUSAL_GAP:
		if a.Last+1 < s.flights.list[0].first {
			s.complain("the group has forgotten what it answered: an older state came back")
		}
	}
	return peers.ErrAgain
}

// isAway reports whether no leader has taken anything for longer than an election takes. If nothing
// was to be taken lately, nobody knows, and it is false. Safe for concurrent use.
func (s *source) isAway() bool {
	since, now := s.silent.Load(), task.BootTime()
	return since != 0 && now-time.Duration(since) > leaderless && now-time.Duration(s.tried.Load()) < outdated
}

// SinceAnswer returns how long ago the group last took a batch. A pause counts as an answer, because
// the group is not asked meanwhile. Safe for concurrent use.
func (s *source) SinceAnswer() time.Duration {
	if s.isPaused() {
		return 0
	}
	at := s.answered.Load()
	if at == 0 {
		return math.MaxInt64
	}
	return task.BootTime() - time.Duration(at)
}

// complain logs a problem that will not end by itself, once, and doubles the delay before the
// next attempt.
func (s *source) complain(trouble string) {
	if trouble != s.trouble {
		s.trouble = trouble
		s.log.Warn("a group refuses what this node sends; trying again", "group", s.name, "why", trouble)
	}
	s.retry = min(max(2*s.retry, peers.RetryDelay), time.Second)
}

// complete answers the commands of the oldest batch.
func (s *source) complete(a *shoalpb.BatchAnswer) {
	b := s.flights.removeOldest()
	b.finish(a.Answers)
	s.backlog.settle(len(b.commands)) // last: see hasPaused
}

// expire ends the wait for commands that were queued more than AwayTimeout ago.
func (s *source) expire() {
	if s.patient != nil && s.patient() {
		return
	}
	limit := time.Now().Add(-leader.AwayTimeout)
	s.flights.expire(limit)
	for _, c := range s.backlog.takeOld(limit) {
		c.finish(nil, session.ErrUnavailable)
	}
}

// fail ends the source. All remaining commands fail with err.
func (s *source) fail(err error) {
	waiting := s.backlog.close()
	s.flights.fail(err)
	for _, c := range waiting {
		c.finish(nil, err)
	}
}
