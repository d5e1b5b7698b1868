package outbound

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// source is the stream of commands from this process to one group. Any goroutine may add commands to its
// backlog. The goroutine of run numbers them, sends them to the group's leader, and sends them again to
// each new leader until they are answered.
type source struct {
	// Immutable.
	view       *routing.View
	name       string // the group's name, for the log
	log        *slog.Logger
	onIndex    func(group uint32, index uint64) // receives committed indexes of the group's log
	onFenced   func()                           // called when the group says that the process is fenced
	awaitsDisk func() bool                      // Config.AwaitsDisk

	// Safe for concurrent use.
	backlog      backlog
	fullOutboxes fullOutboxes
	congestion   congestion // of the leader's feeds
	// These times are on the boot-time clock. failingSince is when attempts to send began to fail, 0 if
	// the group has accepted a batch since. lastFailure is the latest of these attempts. lastAnswer is
	// when the group last accepted a batch, or a pause ended.
	failingSince, lastFailure, lastAnswer atomic.Int64

	// Owned by the goroutine of run.
	inflight    inflight
	leader      peers.Search
	pace        batching.Pace
	beatTimer   *time.Timer // wakes the source on a beat; nil before the first
	isFenced    bool
	lastWarning string        // the reason that warn has logged last
	retryDelay  time.Duration // pause before the next attempt; set by warn
}

func newSource(from origin, group uint32, slots *slotTable, onIndex func(group uint32, index uint64), onFenced func()) *source {
	n := from.node
	return &source{
		view: n.View, name: shoalpb.GroupName(group), log: n.Config.Log,
		onIndex: onIndex, onFenced: onFenced, awaitsDisk: n.Config.AwaitsDisk,
		backlog:  backlog{group: group, slots: slots, cycle: &n.Peers.Cycle, wake: task.NewSignal()},
		inflight: inflight{node: n.Peers.Node(), boot: from.present.Load(), target: group, view: n.View, next: 1},
		leader:   peers.NewSearch(n.Peers, group),
	}
}

// EnqueueControl queues a command for a session: see backlog.enqueueControl.
func (s *source) EnqueueControl(c *Command) bool { return s.backlog.enqueueControl(c) }

// Enqueue queues a publish behind the others of q: see backlog.enqueue.
func (s *source) Enqueue(q *CommandQueue, c *Command) { s.backlog.enqueue(q, c) }

// IsCongested reports whether publishers of QoS 0 messages should wait for the group's leader to pass them on.
func (s *source) IsCongested() bool { return s.congestion.isCongested() }

// Hurry makes the waiting commands leave now.
func (s *source) Hurry() { s.backlog.hurry() }

// Cancel fails a command of EnqueueControl that has no number yet. It returns false if it has one.
func (s *source) Cancel(c *Command) bool { return s.backlog.cancel(c) }

// run sends until ctx ends.
func (s *source) run(ctx context.Context) {
	o := peers.ToGroup
	o.Tick = time.Second
	streamloop.Run(ctx, s, o)
}

// Wait implements streamloop.Stream. If the process is fenced, it blocks until ctx ends.
func (s *source) Wait(ctx context.Context) bool {
	if s.isFenced {
		<-ctx.Done()
	}
	return ctx.Err() == nil && (len(s.inflight.list) > 0 || s.backlog.wait(ctx))
}

// Dial implements streamloop.Stream.
func (s *source) Dial(ctx context.Context) (peers.BatchPipe, error) {
	return peers.DialGroup(ctx, &s.leader)
}

// Begin implements streamloop.Stream. All unanswered batches are sent again; the target knows
// which of them it has.
func (s *source) Begin() {
	if s.inflight.sent = 0; s.inflight.isUndecided() {
		s.inflight.list[0].optional = false
	}
}

// Wake implements streamloop.Stream.
func (s *source) Wake() <-chan struct{} { return s.backlog.wake }

// Owed implements streamloop.Stream.
func (s *source) Owed() bool { return s.inflight.sent > 0 }

// Tick implements streamloop.Stream.
func (s *source) Tick() { s.expire() }

// Left implements streamloop.Stream. It records the failure if commands are waiting.
func (s *source) Left(err error) time.Duration {
	s.leader.Left(err)
	if len(s.inflight.list) > 0 || s.backlog.size() > 0 {
		now := int64(task.BootTime())
		if s.failingSince.Load() == 0 || now-s.lastFailure.Load() > int64(failureLifetime) {
			s.failingSince.Store(now)
		}
		s.lastFailure.Store(now)
	}
	s.expire()
	return s.retryDelay
}

// Next implements streamloop.Stream. It returns batches, with up to BatchesInFlight unanswered.
func (s *source) Next() (*shoalpb.AppendRequest, bool) {
	f := &s.inflight
	if f.sent == peers.BatchesInFlight || f.isUndecided() {
		return nil, false
	}
	if f.sent == len(f.list) {
		if f.sent > 0 && !s.backlog.has(Now) || s.restsUntilBeat() {
			return nil, false
		}
		s.pace.Sent()
		commands := s.backlog.take()
		if len(commands) == 0 {
			return nil, false
		}
		f.add(commands)
	}
	b := f.send()
	r := &shoalpb.AppendRequest{Group: f.target, Batch: b.data, Joined: b.joined, Optional: b.optional}
	if b.joined {
		r.Brief = b.paced
		r.Sender, r.Again = f.node, (f.target == 0 || len(b.commands) >= regularCommands) && s.backlog.cycle.IsCrowded()
	}
	return r, true
}

// restsUntilBeat reports whether the waiting commands stay for now. If so, the source is woken in time.
func (s *source) restsUntilBeat() bool {
	if !s.backlog.awaitsBeat() {
		return false
	}
	switch rest := s.pace.Rest(time.Now()); {
	case rest == 0:
		return false
	case s.beatTimer == nil:
		s.beatTimer = time.AfterFunc(rest, s.backlog.wake.Set)
	default:
		s.beatTimer.Reset(rest)
	}
	return true
}

// learnBeats takes the group's beats from the reply to the oldest batch. The batch took as long on its way as the next
// one will, so that time cancels out.
func (s *source) learnBeats(r *shoalpb.AppendReply) {
	b, interval := s.inflight.list[0], time.Duration(r.BeatIntervalUs)*time.Microsecond
	isPaced := b.joined && b.paced
	if interval > 0 || !isPaced { // a group that is not busy names no interval to a paced batch
		s.backlog.interval.Store(int64(interval))
	}
	if isPaced {
		now := time.Now()
		at := now.Add(b.built - task.BootTime() + time.Duration(r.BeatAfterUs)*time.Microsecond)
		s.pace.Answered(batching.Beats{At: at, Interval: interval}, now)
	}
}

// Take implements streamloop.Stream. r answers the oldest batch that was sent.
func (s *source) Take(r *shoalpb.AppendReply) error {
	a := r.Answer
	switch {
	case r.NotLeader:
		return peers.NotLeading(r.Leader)
	case r.Skipped && s.inflight.isUndecided():
		s.failingSince.Store(0)
		b := s.inflight.takeBackSkipped()
		b.finish(nil)
		s.backlog.countAnswered(len(b.commands))
		return nil
	case a == nil || s.inflight.sent == 0:
		s.log.Debug("the group did not accept a batch of commands", "group", s.name, "why", r.Error)
		return peers.ErrNotTaken
	}
	s.fullOutboxes.set(a.Full)
	s.view.MetFence(a.Fence)
	s.onIndex(s.inflight.target, a.Index)
	switch a.Refusal {
	case shoalpb.Refusal_REFUSAL_NONE:
		s.lastWarning, s.retryDelay = "", 0
		s.failingSince.Store(0)
		s.lastAnswer.Store(int64(task.BootTime()))
		s.learnBeats(r)
		s.congestion.noteReport(r.Congested)
		s.complete(a)
		return nil
	case shoalpb.Refusal_REFUSAL_FENCED:
		s.isFenced = true
		s.onFenced()
	case shoalpb.Refusal_REFUSAL_LIFE:
		s.warn("the commands reached another group, or another incarnation of this group")
	case shoalpb.Refusal_REFUSAL_GAP:
		if a.Last+1 < s.inflight.list[0].first {
			s.warn("the group lacks commands that it has acknowledged: it has gone back to an older state")
		}
	}
	return peers.ErrAgain
}

// isAway reports whether attempts to reach a leader have failed for longer than an election takes. It is
// false if there was no recent attempt, because the group may have a leader again. Safe for concurrent use.
func (s *source) isAway() bool {
	since, now := s.failingSince.Load(), task.BootTime()
	return since != 0 && now-time.Duration(since) > leaderlessTime && now-time.Duration(s.lastFailure.Load()) < failureLifetime
}

// SinceAnswer returns how long ago the group last accepted a batch. A pause counts as an answer, because
// the group is not asked meanwhile. Safe for concurrent use.
func (s *source) SinceAnswer() time.Duration {
	if s.backlog.isPaused() {
		return 0
	}
	at := s.lastAnswer.Load()
	if at == 0 {
		return math.MaxInt64
	}
	return task.BootTime() - time.Duration(at)
}

// warn logs a problem that will not end by itself, once, and doubles the delay before the
// next attempt.
func (s *source) warn(why string) {
	if why != s.lastWarning {
		s.lastWarning = why
		s.log.Warn("a group refuses this node's commands; retrying", "group", s.name, "why", why)
	}
	s.retryDelay = min(max(2*s.retryDelay, peers.RetryDelay), time.Second)
}

// complete answers the commands of the oldest batch.
func (s *source) complete(a *shoalpb.BatchAnswer) {
	b := s.inflight.removeOldest()
	b.finish(a.Answers)
	s.backlog.countAnswered(len(b.commands)) // last, so that a pause also waits for the done functions
}

// expire times out the commands that were queued more than leader.AwayTimeout ago, unless the cluster
// pauses.
func (s *source) expire() {
	if s.awaitsDisk != nil && s.awaitsDisk() {
		return
	}
	limit := time.Now().Add(-leader.AwayTimeout)
	s.inflight.expire(limit)
	for _, c := range s.backlog.takeExpired(limit) {
		c.finish(nil, session.ErrUnavailable)
	}
}

// fail ends the source. All remaining commands fail with err.
func (s *source) fail(err error) {
	waiting := s.backlog.close()
	s.inflight.fail(err)
	for _, c := range waiting {
		c.finish(nil, err)
	}
}
