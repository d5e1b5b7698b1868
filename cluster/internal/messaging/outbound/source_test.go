package outbound

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A group without a leader for longer than leader.AwayTimeout ends a link's queue, as its
// publisher sends all again, but not that of messages for other members of a
// Shared Subscription, which all connections share.
func TestQueuesOutliveATimeout(t *testing.T) {
	for _, keep := range []bool{false, true} {
		s, q := idleSource(), &CommandQueue{}
		s.Enqueue(q, &Command{Owned: !keep, Done: func(uint64, *shoalpb.Answer, error) {}})
		old := s.backlog.takeExpired(time.Now().Add(time.Hour))
		if len(old) != 1 || s.backlog.waiting != 0 {
			t.Fatalf("keep %v: took %d, %d are waiting", keep, len(old), s.backlog.waiting)
		}
		s.Enqueue(q, &Command{Owned: !keep, Done: func(uint64, *shoalpb.Answer, error) {}})
		if taken := len(s.backlog.take()) == 1; taken != keep {
			t.Errorf("keep %v: after the timeout the next command is taken: %v", keep, taken)
		}
	}
}

// TestQueueAfterATimeout: the publisher of a message behind one that was given up hears the same reason, and not
// that another connection has its session.
func TestQueueAfterATimeout(t *testing.T) {
	s, q, failed := idleSource(), &CommandQueue{}, make(chan error, 1)
	s.Enqueue(q, &Command{Owned: true})
	s.backlog.takeExpired(time.Now().Add(time.Hour))
	s.Enqueue(q, &Command{Owned: true, Done: func(_ uint64, _ *shoalpb.Answer, err error) { failed <- err }})
	if err := <-failed; !errors.Is(err, session.ErrUnavailable) {
		t.Error(err)
	}
}

// A publish that has a number may be applied however late: a timeout ends its
// connection, but that has not drained before the answer.
func TestNumberedPublishIsUnsettledUntilAnswered(t *testing.T) {
	s := idleSource()
	done, late := 0, 0
	s.Enqueue(&CommandQueue{}, &Command{Owned: true, Keep: true, Late: func() { late++ }, Done: func(uint64, *shoalpb.Answer, error) { done++ }})
	s.inflight.add(s.backlog.take())
	s.inflight.list[0].commands[0].Queued = time.Now().Add(-time.Hour)
	s.inflight.send()
	s.expire()
	s.expire()
	if done != 0 || late != 1 {
		t.Fatalf("after the timeout: done %d times, the connection lost %d times", done, late)
	}
	s.complete(&shoalpb.BatchAnswer{})
	if done != 1 {
		t.Fatalf("answered, done %d times", done)
	}
}

// TestRefusedBatches: what a refusal means for the stream. Trouble that does not end by itself is logged once,
// and slows the stream down until a batch is taken.
func TestRefusedBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, fenced := &strings.Builder{}, 0
		s := idleSource()
		s.log = slog.New(slog.NewTextHandler(log, nil))
		var heard uint64
		s.onIndex = func(_ uint32, index uint64) { heard = index }
		s.onFenced = func() { fenced++ }
		send := func() {
			s.Begin()
			s.EnqueueControl(&Command{Done: func(uint64, *shoalpb.Answer, error) {}})
			s.Next()
		}
		refused := func(r shoalpb.Refusal, last uint64) *shoalpb.AppendReply {
			return &shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{Refusal: r, Last: last, Fence: 8, Index: 9}}
		}
		if err := s.Take(refused(0, 0)); !errors.Is(err, peers.ErrNotTaken) {
			t.Errorf("an answer to nothing: %v", err)
		}
		send()
		for i, step := range []struct {
			name  string
			reply *shoalpb.AppendReply
			want  error
			retry time.Duration
			lines int // in the log, so far
		}{
			{"not the leader", &shoalpb.AppendReply{NotLeader: true}, raftgroup.ErrNotLeader, 0, 0},
			{"not committed", &shoalpb.AppendReply{Error: "deposed"}, peers.ErrNotTaken, 0, 0},
			{"a fence that the group lacks", refused(shoalpb.Refusal_REFUSAL_FENCE_AHEAD, 0), peers.ErrAgain, 0, 0},
			{"a gap that can be filled", refused(shoalpb.Refusal_REFUSAL_GAP, 0), peers.ErrAgain, 0, 0},
			{"another life", refused(shoalpb.Refusal_REFUSAL_LIFE, 0), peers.ErrAgain, peers.RetryDelay, 1},
			{"again", refused(shoalpb.Refusal_REFUSAL_LIFE, 0), peers.ErrAgain, 2 * peers.RetryDelay, 1},
			{"taken", refused(0, 0), nil, 0, 1},
			{"a gap that nobody can fill", refused(shoalpb.Refusal_REFUSAL_GAP, 0), peers.ErrAgain, peers.RetryDelay, 2},
			{"fenced", refused(shoalpb.Refusal_REFUSAL_FENCED, 0), peers.ErrAgain, peers.RetryDelay, 2},
		} {
			if i > 0 {
				send()
			}
			if err := s.Take(step.reply); !errors.Is(err, step.want) || s.retryDelay != step.retry || strings.Count(log.String(), "level=WARN") != step.lines {
				t.Errorf("%s: %v, tries again after %v; the log has\n%s", step.name, err, s.retryDelay, log)
			}
		}
		if met := s.view.KnownFence(); fenced != 1 || met != 8 || heard != 9 {
			t.Errorf("fenced %d times, fence %d, index %d", fenced, met, heard)
		}
		ctx, cancel := context.WithCancel(t.Context())
		over := false
		go func() { over = !s.Wait(ctx) }()
		if synctest.Wait(); over {
			t.Error("the stream of a fenced process ends before the process")
		}
		cancel()
		if synctest.Wait(); !over {
			t.Error("the stream goes on")
		}
	})
}

// TestExpiryGoesOnWithoutLeader: while a shard has no leader, the Message Expiry Intervals of what waits for it
// go on, whether or not it has a number.
func TestExpiryGoesOnWithoutLeader(t *testing.T) {
	minute := uint64(60_000)
	m := &shoalpb.Message{Topic: "t", Payload: []byte("x"), Qos: 1, ExpiryMs: &minute, Publisher: "p"}
	s := idleSource()
	for _, c := range []*Command{
		{Message: m},
		{Data: EncodeCommand(&shoalpb.Command{Append: &shoalpb.Append{Message: m, Picks: []*shoalpb.Pick{{Share: "s"}}}})},
		{Data: EncodeCommand(&shoalpb.Command{Retain: &shoalpb.Retain{Message: m}})},
		{Data: EncodeCommand(&shoalpb.Command{Received: &shoalpb.Received{Client: "c", Message: m}})},
	} {
		q := &CommandQueue{}
		s.Enqueue(q, c)
		c.Queued = c.Queued.Add(-10 * time.Second)
	}
	s.inflight.add(s.backlog.take())
	left := func(most uint64) {
		t.Helper()
		b := &shoalpb.Batch{}
		if err := b.UnmarshalVT(s.inflight.send().data); err != nil || len(b.Commands) != 4 || b.First != 1 {
			t.Fatalf("sent is %v: %v", b, err)
		}
		for i, c := range b.Commands {
			got := c.GetAppend().GetMessage()
			if c.Retain != nil {
				got = c.Retain.Message
			} else if c.Received != nil {
				got = c.Received.Message
			}
			if ms := got.GetExpiryMs(); ms > most || ms+5_000 < most || got.Topic != "t" || got.Publisher != "p" {
				t.Errorf("command %d: %d ms are left, want %d: %v", i, ms, most, got)
			}
		}
	}
	left(50_000)
	s.Begin() // another leader, after half a minute
	s.inflight.list[0].deductedAt -= 30 * time.Second
	left(20_000)
	s.Begin()
	s.inflight.list[0].deductedAt -= time.Hour
	left(0)
	if minute != 60_000 {
		t.Error("the publisher's message has changed")
	}
}

// TestGroupIsAway: a group counts as away when commands have waited for a leader for longer than an
// election takes, until it has taken one.
func TestGroupIsAway(t *testing.T) {
	s := idleSource()
	waits := func(want bool) {
		t.Helper()
		s.Left(peers.ErrNoLeader)
		if s.isAway() {
			t.Error("away at once")
		}
		if since := s.failingSince.Load(); since != 0 {
			s.failingSince.Store(since - int64(leaderlessTime) - 1)
		}
		if s.isAway() != want {
			t.Errorf("away after a long time: %t", !want)
		}
	}
	waits(false) // nobody has asked
	s.EnqueueControl(&Command{Data: EncodeCommand(&shoalpb.Command{Close: &shoalpb.Close{}})})
	waits(true)
	s.Next()
	if err := s.Take(&shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{Last: 1, Answers: []*shoalpb.Answer{{}}}}); err != nil || s.isAway() {
		t.Errorf("after an answer: %v, away %t", err, s.isAway())
	}
}

// TestGroupIsAwayNoLonger: the only client of a shard gives up while it has no leader. Later nothing is sent there any
// more, so nobody tells that it has one again. It must not count as away for ever: meanwhile no address is banned.
func TestGroupIsAwayNoLonger(t *testing.T) {
	s := idleSource()
	c := &Command{Data: EncodeCommand(&shoalpb.Command{Close: &shoalpb.Close{}})}
	s.EnqueueControl(c)
	s.Left(peers.ErrNoLeader)
	pass := func(d time.Duration) {
		s.failingSince.Add(-int64(d))
		s.lastFailure.Add(-int64(d))
	}
	if pass(leaderlessTime + 1); !s.isAway() {
		t.Fatal("not away")
	}
	s.Cancel(c)
	if pass(failureLifetime); s.isAway() {
		t.Error("still away")
	}
}

// TestPacedCommandsLeaveOnBeats: they gather here, and not at the leader. A command in a hurry takes them along.
func TestPacedCommandsLeaveOnBeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := idleSource()
		publish := func() { s.Enqueue(new(CommandQueue), &Command{}) }
		expect := func(step string, commands int) {
			t.Helper()
			if _, some := s.Next(); some != (commands > 0) || some && len(s.inflight.list[0].commands) != commands {
				t.Fatalf("%s: a batch leaves: %t", step, some)
			}
		}
		answer := func() {
			time.Sleep(7 * time.Millisecond)
			if err := s.Take(&shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{}, BeatIntervalUs: 20_000, BeatAfterUs: 3000}); err != nil {
				t.Fatal(err)
			}
		}
		began := time.Now()
		publish()
		expect("no beat is known", 1)
		answer()
		publish()
		<-s.Wake()
		expect("before the beat", 0)
		publish()
		<-s.Wake()
		if expect("on the beat", 2); time.Since(began) != 23*time.Millisecond {
			t.Errorf("the second batch has left after %v", time.Since(began))
		}
		answer()
		publish()
		s.EnqueueControl(&Command{})
		expect("in a hurry", 2)
	})
}
