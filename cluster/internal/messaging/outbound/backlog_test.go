package outbound

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestBacklogTakesTurns: session commands go first. Then each link gives one publish in turn,
// so one that publishes much delays the others by one command each.
func TestBacklogTakesTurns(t *testing.T) {
	b := &idleSource().backlog
	command := func(data string) *Command { return &Command{Data: []byte(data)} }
	var busy, other CommandQueue
	for i := range 3 {
		b.enqueue(&busy, command(fmt.Sprint("busy", i)))
	}
	b.enqueue(&other, command("other"))
	b.enqueueControl(command("session"))
	var got []string
	for _, c := range b.take() {
		got = append(got, string(c.Data))
	}
	if fmt.Sprint(got) != "[session busy0 other busy1 busy2]" {
		t.Errorf("a batch has %v", got)
	}
	if b.isSettled() {
		t.Error("settled before the answer")
	}
	if b.countAnswered(len(got)); !b.isSettled() {
		t.Error("not settled after the answer")
	}
}

// TestLazyCommandsWait: a lazy command leaves with the next urgent one, in the order in which they
// came, or after lazyTime, or when somebody hurries.
func TestLazyCommandsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &idleSource().backlog
		command := func(data string, lazy bool) *Command { return &Command{Data: []byte(data), Haste: LazyIf(lazy)} }
		expect := func(want string) {
			t.Helper()
			var got []string
			for _, c := range b.take() {
				got = append(got, string(c.Data))
			}
			if fmt.Sprint(got) != want {
				t.Errorf("a batch has %v, want %s", got, want)
			}
		}
		b.enqueueControl(command("ack", true))
		time.Sleep(lazyTime / 2)
		b.enqueueControl(command("second ack", true))
		expect("[]")
		b.enqueueControl(command("close", false))
		expect("[ack second ack close]")

		b.enqueueControl(command("ack", true))
		time.Sleep(lazyTime - time.Nanosecond)
		b.enqueueControl(command("later ack", true))
		expect("[]")
		if time.Sleep(time.Nanosecond); !b.wait(t.Context()) {
			t.Error("the lazy commands do not leave")
		}
		expect("[ack later ack]")

		b.enqueueControl(command("ack", true))
		b.hurry()
		expect("[ack]")
		b.hurry()
		expect("[]")
		var q CommandQueue
		b.enqueueControl(command("ack", true))
		b.enqueue(&q, command("publish", false))
		expect("[ack publish]")
	})
}

// TestJoinedCommandsShareBatches: what can wait for the answer to an earlier batch does, unless
// something comes that cannot.
func TestJoinedCommandsShareBatches(t *testing.T) {
	s := idleSource()
	var q CommandQueue
	expect := func(step string, commands int, joined bool) {
		t.Helper()
		r, some := s.Next()
		if some != (commands > 0) {
			t.Fatalf("%s: a batch leaves: %v", step, some)
		}
		if !some {
			return
		}
		if last := s.inflight.list[len(s.inflight.list)-1]; len(last.commands) != commands || r.Joined != joined {
			t.Errorf("%s: %d commands, joined %v", step, len(last.commands), r.Joined)
		}
	}
	open := func() { s.EnqueueControl(&Command{Haste: Joined}) }
	open()
	expect("the first", 1, true)
	open()
	open()
	expect("the group is busy", 0, true)
	if err := s.Take(&shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{}}); err != nil {
		t.Fatal(err)
	}
	expect("answered", 2, true)
	open()
	s.EnqueueControl(&Command{Haste: Lazy})
	s.Enqueue(&q, &Command{})
	expect("with a client's first publish", 0, true)
	q.lastQueued = math.MaxInt64 // the next one follows without a pause
	s.Enqueue(&q, &Command{})
	expect("with its second", 4, false)
}

// TestQuietPublishersShareEntries: only a client's first message, and one that follows a pause, waits for others.
func TestQuietPublishersShareEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		s := idleSource()
		var q CommandQueue
		for i, step := range []struct {
			pause, rest time.Duration
			waits       bool
			interval    time.Duration // in the answer
		}{
			{time.Hour, 0, true, 0}, {100 * ms, 0, true, 0}, {0, 0, false, 0},
			{99 * ms, 99 * ms, false, 7 * ms}, // a leader of an earlier release names no interval
			{50 * ms, 10 * ms, true, 0},
			{50 * ms, 10 * ms, true, 0}, // a group that is not busy keeps its interval
			{9 * ms, time.Hour, false, 7 * ms},
			{99 * ms, 9 * ms, false, 28 * ms},
			{50 * ms, 30 * ms, false, 28 * ms},
			{50 * ms, 31 * ms, true, 0},
		} {
			time.Sleep(step.pause)
			s.Enqueue(&q, &Command{Rest: step.rest})
			if r, _ := s.Next(); r.Joined != step.waits || r.Brief != step.waits {
				t.Errorf("message %d: joined %t, brief %t", i, r.Joined, r.Brief)
			}
			if err := s.Take(&shoalpb.AppendReply{Answer: &shoalpb.BatchAnswer{}, BeatIntervalUs: uint32(step.interval.Microseconds())}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestClosedBacklogRefuses: what a source has left when it ends fails once, and so does
// what is added later.
func TestClosedBacklogRefuses(t *testing.T) {
	s := idleSource()
	failed := make(chan error, 4)
	command := func() *Command {
		return &Command{Done: func(_ uint64, _ *shoalpb.Answer, err error) { failed <- err }}
	}
	var q CommandQueue
	s.Enqueue(&q, command())
	s.EnqueueControl(command())
	gone := fmt.Errorf("gone")
	s.fail(gone)
	if len(failed) != 2 || <-failed != gone || <-failed != gone {
		t.Fatal("the waiting commands have not failed")
	}
	s.Enqueue(&q, command())
	s.EnqueueControl(command())
	for range 2 {
		if err := <-failed; err == nil {
			t.Error("a closed backlog takes commands")
		}
	}
}

// TestCancel: only a command that the group cannot have is cancelled.
func TestCancel(t *testing.T) {
	s := idleSource()
	failed := 0
	command := func() *Command {
		return &Command{Done: func(_ uint64, _ *shoalpb.Answer, err error) {
			if err != nil {
				failed++
			}
		}}
	}
	numbered, waiting, other := command(), command(), command()
	s.EnqueueControl(numbered)
	s.inflight.add(s.backlog.take())
	s.EnqueueControl(other)
	s.EnqueueControl(waiting)
	if s.Cancel(numbered) || failed > 0 {
		t.Error("a command that may be applied is cancelled")
	}
	if !s.Cancel(waiting) || failed != 1 || s.backlog.size() != 1 || s.Cancel(waiting) || failed != 1 {
		t.Errorf("%d commands have failed, %d wait", failed, s.backlog.size())
	}
	if left := s.backlog.take(); len(left) != 1 || left[0] != other {
		t.Errorf("left are %v", left)
	}
}

// TestOldCommands: a client does not wait for ever for a group without a leader. What nobody waits for is sent
// however late.
func TestOldCommands(t *testing.T) {
	s := idleSource()
	got := ""
	add := func(name string, owned bool) {
		s.EnqueueControl(&Command{Owned: owned, Data: []byte(name), Done: func(_ uint64, _ *shoalpb.Answer, err error) {
			if errors.Is(err, session.ErrUnavailable) {
				got += name
			}
		}})
	}
	add("a", true)
	s.inflight.add(s.backlog.take()) // has a number: its client is told, and it stays
	add("b", true)
	add("c", false)
	s.inflight.expire(time.Now().Add(time.Hour))
	for _, c := range s.backlog.takeExpired(time.Now().Add(time.Hour)) {
		c.finish(nil, session.ErrUnavailable)
	}
	if left := s.backlog.take(); got != "ab" || len(left) != 1 || string(left[0].Data) != "c" || len(s.inflight.list) != 1 {
		t.Errorf("%q are told; %d wait, %d batches are on their way", got, len(left), len(s.inflight.list))
	}
}
