package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/streamloop"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// outboxSender sends the entries of a shard's outbox to one target, while this node leads the
// shard. It has no state that could be lost: a later leader starts again from the oldest entry
// left, and the target knows which entries it has.
type outboxSender struct {
	shard       *ledShard
	target      *shoalpb.Target
	wake        task.Signal
	backupHolds *atomic.Int32 // see outboxes.holdForBackup
	// read is readOutbox, unless a test replaces it.
	read func(after uint64, bytes int) (first uint64, commands []*shoalpb.Command, missing []shard.Missing)

	answers   outboxAnswers
	forwarded forwardProgress // used if the target is a process

	// Owned by run:
	leader     peers.Search // finds the target if it is a group
	lastSent   uint64       // last number sent on this stream
	lastEmpty  uint64       // last number before an empty run; the outbox no longer has it
	accepted   bool         // the target has accepted a run on this stream
	unanswered []uint64     // last numbers of the unanswered batches
	mustGreet  bool         // the first run leaves even if it is empty
	diverged   bool         // the target has answered REFUSAL_DIVERGED, and no run was accepted since
	resumes    bool         // and the shard is ready for that
	targetGone bool         // the shard has fenced the target process, and has deleted its outbox
}

// outboxAnswers records which entries a target has answered, and which of them are removed from the outbox.
type outboxAnswers struct {
	mu       sync.Mutex
	answered uint64 // last number that the target has answered
	refused  []*shoalpb.Answer
	removed  uint64 // last number whose removal is committed
	removing bool   // removeAnswered is running
}

func (a *outboxAnswers) lastAnswered() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.answered
}

// lastRemoved returns the number up to which no leader sends the entries again. The target needs to
// remember only its answers to later entries.
func (a *outboxAnswers) lastRemoved() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.removed
}

func newOutboxSender(from *ledShard, to *shoalpb.Target, backupHolds *atomic.Int32) *outboxSender {
	s := &outboxSender{shard: from, target: to, wake: task.NewSignal(), backupHolds: backupHolds, leader: peers.NewSearch(from.config.Peers, to.Group)}
	s.read = s.readOutbox
	// The directory may lack routes that the shard has sent long ago. Other targets lack nothing until they get an entry.
	s.mustGreet = to.Node == "" && to.Group == 0
	return s
}

// run sends until the lead ends or the target process is fenced.
func (s *outboxSender) run(ctx context.Context) {
	o := peers.ToGroup
	if s.target.Node != "" {
		o = peers.ToProcess
	}
	streamloop.Run(ctx, s, o)
}

// Wait implements streamloop.Stream.
func (s *outboxSender) Wait(ctx context.Context) bool {
	for ctx.Err() == nil {
		fences := s.shard.view.Fences.Next()
		if s.shard.isFenced(s.target) && !s.shard.lacksFences() {
			s.targetGone = true
			return false
		}
		if s.diverged && !s.resumes {
			s.prepareResume(ctx)
			continue
		}
		if s.mustGreet || s.hasEntries() {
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

// prepareResume puts all routes into the outbox if the target is the directory. That is committed before the target
// forgets the difference, so a change of the leader cannot lose it.
func (s *outboxSender) prepareResume(ctx context.Context) {
	if s.target.Group == 0 && s.shard.commit(ctx, &shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: s.target, Diverged: true}}) != nil {
		task.Pause(ctx, peers.RetryDelay)
		return
	}
	s.shard.replica.Log().Warn("this shard and another group were restored to different times: messages that were between them may be lost or repeated", "other", shoalpb.GroupName(s.target.Group))
	s.resumes = true
}

// hasEntries reports whether entries are left.
func (s *outboxSender) hasEntries() bool {
	_, commands, _ := s.read(0, 1)
	return len(commands) > 0
}

// readOutbox reads the entries that follow number after.
func (s *outboxSender) readOutbox(after uint64, bytes int) (first uint64, commands []*shoalpb.Command, missing []shard.Missing) {
	now := s.shard.replica.Clock().Now()
	s.shard.replica.Read(func(m *Machine) {
		if m.term <= s.shard.term { // otherwise another node leads, and counts what it sends: see outboxes.sentToFenced
			first, commands, missing = m.Outbox(s.target, after, bytes, now)
		}
		for i, c := range commands {
			if isHandover(c) {
				c.Append.Message = c.Append.Message.WithReceived(s.shard.epoch().WallUs(m.OutboxStoredAt(s.target, first+uint64(i))))
			}
		}
	})
	return first, commands, missing
}

// isHandover reports whether a command passes a message from one member of a Shared Subscription to another. That may be long after it
// was published.
func isHandover(c *shoalpb.Command) bool {
	picks := c.Append.GetPicks()
	return len(picks) > 0 && picks[0].Only
}

// Dial implements streamloop.Stream.
func (s *outboxSender) Dial(ctx context.Context) (outboxPipe, error) {
	if s.target.Node == "" {
		p, err := peers.DialGroup(ctx, &s.leader)
		return &groupOutbox{shard: s.shard, target: s.target, answers: &s.answers, pipe: p}, err
	}
	p, err := s.shard.config.Processes.DialForward(ctx, routing.Process{Node: s.target.Node, Boot: s.target.Boot})
	return &nodeOutbox{shard: s.shard, target: s.target, forwarded: &s.forwarded, pipe: p}, err
}

// Begin implements streamloop.Stream.
func (s *outboxSender) Begin() { s.lastSent, s.unanswered, s.accepted = 0, nil, false }

// Wake implements streamloop.Stream.
func (s *outboxSender) Wake() <-chan struct{} { return s.wake }

// Next implements streamloop.Stream. It returns runs, with up to BatchesInFlight unanswered. The
// first run on a stream goes alone until it is accepted. A recovered target adopts the first
// number that it accepts (stream.In.Adopt). So it must not accept the second run after it has
// refused the first, for a fence that it learns of in between.
func (s *outboxSender) Next() (run outboxRun, some bool) {
	if len(s.unanswered) == peers.BatchesInFlight || len(s.unanswered) > 0 && !s.accepted {
		return run, false
	}
	first, commands, missing := s.read(s.lastSent, outboxBatchBytes)
	if len(missing) > 0 {
		if commands = s.loadMissing(commands, missing); len(commands) == 0 {
			time.AfterFunc(peers.RetryDelay, s.wake.Set)
		}
	}
	if len(commands) == 0 && !s.mustGreet {
		return run, false
	}
	first = max(first, 1) // the outbox may never have had an entry
	if len(commands) == 0 {
		s.lastEmpty = first - 1
	}
	s.lastSent = first + uint64(len(commands)) - 1
	s.unanswered = append(s.unanswered, s.lastSent)
	return outboxRun{first, commands, !s.accepted, s.resumes}, true
}

// Take implements streamloop.Stream.
func (s *outboxSender) Take(r outboxReply) error {
	s.diverged = s.diverged || r.refusal == shoalpb.Refusal_REFUSAL_DIVERGED
	if r.refusal != shoalpb.Refusal_REFUSAL_NONE || len(s.unanswered) == 0 {
		return peers.ErrAgain
	}
	if s.unanswered[0] > s.lastEmpty {
		s.handleAnswer(s.unanswered[0], r.refused)
	}
	s.mustGreet, s.diverged, s.resumes = false, false, false
	s.unanswered, s.accepted = s.unanswered[1:], true
	return nil
}

// Owed implements streamloop.Stream.
func (s *outboxSender) Owed() bool { return len(s.unanswered) > 0 }

// Tick implements streamloop.Stream.
func (s *outboxSender) Tick() {}

// Left implements streamloop.Stream.
func (s *outboxSender) Left(err error) time.Duration {
	s.leader.Left(err)
	return 0
}

// loadMissing reads the messages that are no longer in memory. If one is missing, its entry has
// been answered meanwhile. Then the run ends before that entry, and the rest is read again.
func (s *outboxSender) loadMissing(commands []*shoalpb.Command, missing []shard.Missing) []*shoalpb.Command {
	now := s.shard.replica.Clock().Now()
	numbers := make([]uint64, len(missing))
	for i, x := range missing {
		numbers[i] = x.Body
	}
	found := s.shard.loadMessages(numbers)
	for _, x := range missing {
		m, ok := found[x.Body]
		if !ok {
			return commands[:x.Index]
		}
		left := shard.Remaining(m.Message, m.at, now)
		if c := commands[x.Index]; c.Retain != nil {
			c.Retain.Message = left
		} else if isHandover(c) {
			c.Append.Message = left.WithReceived(s.shard.epoch().WallUs(m.at))
		} else {
			c.Append.Message = left
		}
	}
	return commands
}

// handleAnswer removes the entries that the target has answered, in the background and with one
// proposal at a time.
func (s *outboxSender) handleAnswer(last uint64, refused []*shoalpb.Answer) {
	s.answers.mu.Lock()
	s.answers.refused = append(s.answers.refused, refused...)
	s.answers.answered = max(s.answers.answered, last)
	start := !s.answers.removing
	s.answers.removing = true
	s.answers.mu.Unlock()
	if start {
		s.shard.tasks.Run(s.removeAnswered)
	}
}

func (s *outboxSender) removeAnswered(ctx context.Context) {
	commit := s.shard.replica.CommitPaced
	if s.target.Group == 0 && s.target.Node == "" { // no client waits until changes of routes are removed
		commit = raftgroup.Joined{Replica: s.shard.replica.Replica}.Commit
	}
	for {
		s.answers.mu.Lock()
		upTo, refused := s.answers.answered, s.answers.refused
		if upTo == s.answers.removed || ctx.Err() != nil {
			s.answers.removing = false
			s.answers.mu.Unlock()
			return
		}
		s.answers.mu.Unlock()
		for s.target.Group > 0 && s.backupHolds.Load() > 0 && ctx.Err() == nil {
			task.Pause(ctx, settlePollInterval)
		}
		_, err := commit(ctx, &shoalpb.Proposal{OutboxAnswered: &shoalpb.OutboxAnswered{Target: s.target, UpTo: upTo, Refused: refused}})
		if err != nil {
			task.Pause(ctx, peers.RetryDelay)
			continue
		}
		s.answers.mu.Lock()
		s.answers.removed, s.answers.refused = upTo, s.answers.refused[len(refused):]
		s.answers.mu.Unlock()
	}
}
