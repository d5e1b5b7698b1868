package raftnet

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

func addrs(ms []*member) (all []raft.ServerAddress) {
	for _, m := range ms {
		all = append(all, raft.ServerAddress(m.self))
	}
	return all
}

func (m *member) confirm(ctx context.Context, ms []*member) error {
	return m.mux.Group(1).Confirm(ctx, Now(), m.raft.CurrentTerm(), addrs(ms), raft.ServerAddress(m.self), func() { m.raft.VerifyLeader() })
}

func TestConfirm(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		ms, _ := startLed(t, 3, nil)
		lead := leader(t, ms)
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
				defer cancel()
				if err := lead.confirm(ctx, ms); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

// TestOldAnswerDoesNotConfirm is the heart of a frozen leader: answers to
// heartbeats and entries that were sent before the question arrive after it,
// and nothing newer does. raft.VerifyLeader is satisfied by them; Confirm must
// not be.
func TestOldAnswerDoesNotConfirm(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := &links{}
		ms, _ := startLed(t, 3, l)
		lead := commit(t, ms, "one")

		// Hold one heartbeat answer from each follower. From then on nothing more
		// leaves the leader, nor arrives there.
		release, never, held := make(chan struct{}), make(chan struct{}), make(chan string, 16)
		defer close(never) // so that raft can shut down at once
		var mu sync.Mutex
		holding := make(map[string]bool)
		l.setHold(func(m Message) <-chan struct{} {
			mu.Lock()
			defer mu.Unlock()
			switch {
			case m.Answer && m.To == lead.self && m.Kind == KindHeartbeat && !holding[m.From]:
				holding[m.From] = true
				held <- m.From
				return release
			case !m.Answer && m.From == lead.self && m.Kind == KindHeartbeat && !holding[m.To]:
				return nil
			case m.From == lead.self || m.To == lead.self:
				return never
			}
			return nil
		})
		<-held
		<-held
		term := lead.raft.CurrentTerm()
		ctx, cancel := context.WithCancel(context.Background())
		confirm := make(chan error, 1)
		verify := lead.raft.VerifyLeader()
		asked := Now()
		nudged := make(chan struct{})
		go func() {
			confirm <- lead.mux.Group(1).Confirm(ctx, Now(), term, addrs(ms), raft.ServerAddress(lead.self), func() { close(nudged) })
		}()
		<-nudged // the question has been asked
		close(release)
		if err := verify.Error(); err != nil {
			t.Logf("VerifyLeader: %v (the leader stepped down before the answers came)", err)
		}
		rest, _ := others(ms, lead)
		leader(t, rest) // by then another leader may have committed
		cancel()
		if err := <-confirm; !errors.Is(err, context.Canceled) {
			t.Fatalf("Confirm = %v, want it to wait until cancelled", err)
		}
		c := lead.mux.Group(1)
		c.mu.Lock()
		defer c.mu.Unlock()
		if got := c.confirmedAt(term, addrs(ms), raft.ServerAddress(lead.self)); got >= asked {
			t.Fatalf("confirmed = %v, at or after the question at %v", got, asked)
		}
	})
}

func TestConfirmedCounts(t *testing.T) {
	t.Parallel()
	var c confirmations
	five := []raft.ServerAddress{"a/1", "b/1", "c/1", "d/1", "e/1"}
	c.recordAnswer("b/1", 7, 7, 100)
	if got := c.confirmedAt(7, five, "a/1"); got != 0 {
		t.Errorf("two of five: %v", got)
	}
	c.recordAnswer("c/1", 7, 7, 200)
	if got := c.confirmedAt(7, five, "a/1"); got != 100 {
		t.Errorf("self, 200, 100: %v", got)
	}
	c.recordAnswer("d/1", 7, 8, 300) // a later term does not confirm
	c.recordAnswer("b/1", 7, 7, 50)  // nor does an older answer take anything back
	if got := c.confirmedAt(7, five, "a/1"); got != 100 {
		t.Errorf("after useless answers: %v", got)
	}
	if got := c.confirmedAt(7, five, "x/1"); got != 0 {
		t.Errorf("not a voter itself: %v", got)
	}
	if got := c.confirmedAt(8, five, "a/1"); got != 0 {
		t.Errorf("another term: %v", got)
	}
	c.recordAnswer("b/1", 9, 9, 400)
	c.recordAnswer("b/1", 7, 7, 500)
	if got := c.confirmedAt(7, five, "a/1"); got != 0 {
		t.Errorf("a peer asked in a later term still counts: %v", got)
	}
	if got := c.confirmedAt(7, []raft.ServerAddress{"b/2"}, "a/1"); got != 0 {
		t.Errorf("another disk counts: %v", got)
	}
	if got := c.confirmedAt(7, nil, "a/1"); got != 0 {
		t.Errorf("no voters: %v", got)
	}
	if got := c.confirmedAt(7, []raft.ServerAddress{"a/1"}, "a/1"); got == 0 {
		t.Error("a single voter is not confirmed")
	}
}

func TestConfirmEnds(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		b := newBook()
		m := startMember(t, b, nil, "a", "d")
		tr := m.mux.Group(1)
		voters := []raft.ServerAddress{"a/d", "b/d", "c/d"}
		done := make(chan error)
		go func() { done <- tr.Confirm(context.Background(), Now(), 3, voters, "a/d", func() {}) }()
		tr.confirmations.recordAnswer("b/d", 3, 4, 1)
		if err := <-done; !errors.Is(err, ErrLaterTerm) {
			t.Errorf("after an answer of a later term: %v", err)
		}
		go func() { done <- tr.Confirm(context.Background(), Now(), 4, voters, "a/d", func() {}) }()
		tr.Close()
		if err := <-done; !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

// TestProgressIsOfTheTermAndTheLog: what a peer answered in another term, or to
// what was sent before its log was thrown away, does not count.
func TestProgressIsOfTheTermAndTheLog(t *testing.T) {
	t.Parallel()
	tr := &Transport{core: &core{identity: &identity{}}}
	want := func(term, index uint64) {
		t.Helper()
		if got, _ := tr.Progress(term, "a/d"); got != index {
			t.Errorf("term %d: matched %d, want %d", term, got, index)
		}
	}
	want(1, 0)
	tr.confirmations.recordMatch("a/d", 1, 10, Now())
	tr.confirmations.recordMatch("a/d", 1, 7, Now()) // an older answer, later
	want(1, 10)
	want(2, 0)
	tr.confirmations.recordMatch("a/d", 2, 3, Now())
	tr.confirmations.recordMatch("a/d", 1, 20, Now())
	want(2, 3)
	sent := Now() - time.Nanosecond
	tr.Unmatch("a/d")
	want(2, 0)
	tr.confirmations.recordMatch("a/d", 2, 5, sent)
	want(2, 0)
	tr.confirmations.recordMatch("a/d", 2, 4, Now())
	want(2, 4)

	if _, silent := tr.Progress(2, "a/d"); silent < time.Hour {
		t.Errorf("silent for %v before any answer", silent)
	}
	tr.confirmations.recordAnswer("a/d", 2, 2, Now())
	if _, silent := tr.Progress(2, "a/d"); silent > time.Minute {
		t.Errorf("silent for %v after an answer", silent)
	}
}

// TestNextBeat: raft is asked for its next heartbeats once in each beat.
func TestNextBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const beat = 100 * time.Millisecond
		x := &Transport{core: &core{}, mux: &Mux{}}
		x.SetElection(5 * beat)
		x.prepareNextBeat() // raft is not open yet
		asked := 0
		x.OnBeat(func() { asked++ })
		for i := 1; i <= 3; i++ {
			time.Sleep(task.Beat(beat))
			x.prepareNextBeat()
			time.Sleep(beat / 4)
			x.prepareNextBeat()
			synctest.Wait()
			if asked != i {
				t.Errorf("asked %d times in %d beats", asked, i)
			}
		}
		busy := make(chan struct{})
		x.OnBeat(func() { <-busy })
		time.Sleep(task.Beat(beat))
		x.prepareNextBeat() // does not wait for raft's main loop
		close(busy)
	})
}

// TestConfirmingHeartbeatIsNotRepeated: the directory's leader is confirmed more often than its heartbeats are due. If
// it asked raft for the next one each time, it would send twice as many.
func TestConfirmingHeartbeatIsNotRepeated(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, agree)
		tr := a.mux.Group(1)
		tr.SetElection(time.Hour) // a heartbeat to a peer that has not answered one of its term does not wait
		tr.OnBeat(func() {})
		for term, confirms := range []bool{true, false} {
			if confirms {
				tr.confirmations.addWaiters(1)
			}
			if err := tr.AppendEntries("", "b/d2", &raft.AppendEntriesRequest{Term: uint64(term + 1)}, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
			if asked := tr.lastBeat.Load() != 0; asked == confirms {
				t.Errorf("somebody waits for the answer: %t; raft is asked for the next heartbeat: %t", confirms, asked)
			}
			if confirms {
				tr.confirmations.addWaiters(-1)
			}
		}
	})
}

// TestShortestBeat: a leader sends heartbeats as often as the most impatient node needs them, which then does not depose
// it again and again.
func TestShortestBeat(t *testing.T) {
	x := &Transport{mux: &Mux{}}
	for _, step := range []struct{ own, shortest, want time.Duration }{
		{0, 0, 0}, {0, time.Second, 0}, {2 * time.Second, 0, 450 * time.Millisecond}, {2 * time.Second, 350 * time.Millisecond, 70 * time.Millisecond},
		{350 * time.Millisecond, 2 * time.Second, 70 * time.Millisecond},
	} {
		x.SetElection(step.own)
		x.mux.SetShortest(step.shortest)
		if got := x.beatInterval(); got != step.want {
			t.Errorf("own timeout %v, shortest %v: a heartbeat every %v, want %v", step.own, step.shortest, got, step.want)
		}
	}
}

// TestAnswerToAFormerLeadership: a heartbeat may wait for its beat while this server loses its leadership
// and gets it back. Raft does not get the answer: it would take the refusal for one of the present term,
// and step down.
func TestAnswerToAFormerLeadership(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		a, b := pair(t, nil)
		answerAll(b, agree)
		tr := a.mux.Group(1)
		for _, h := range []struct {
			term uint64
			want error
		}{{1, nil}, {3, nil}, {1, ErrLaterTerm}} {
			err := tr.AppendEntries("", "b/d2", &raft.AppendEntriesRequest{Term: h.term}, new(raft.AppendEntriesResponse))
			if !errors.Is(err, h.want) {
				t.Errorf("heartbeat of term %d: %v, want %v", h.term, err, h.want)
			}
		}
	})
}

// TestHeartbeatsKeepTheBeat: heartbeats wait for the beat that all groups have in common, but not
// if somebody asks whether this server still leads.
func TestHeartbeatsKeepTheBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const beat = 100 * time.Millisecond
		x := &Transport{core: &core{ctx: t.Context()}, mux: &Mux{}}
		expect := func(what string, want time.Duration) {
			t.Helper()
			began := time.Now()
			if x.awaitBeat(1, "b/1"); time.Since(began) != want {
				t.Errorf("%s: a heartbeat waits for %v, want %v", what, time.Since(began), want)
			}
		}
		time.Sleep(task.Beat(beat) + beat*3/10)
		expect("no timeout", 0)
		x.SetElection(5 * beat)
		expect("the peer has not answered", 0)
		x.confirmations.recordAnswer("b/1", 1, 1, Now()-beat/3)
		expect("between beats", beat*7/10)
		time.Sleep(beat / 10)
		expect("the peer has not answered since the last beat", 0)

		x.confirmations.recordAnswer("b/1", 1, 1, Now()-1) // before anybody asks
		voters := []raft.ServerAddress{"a/1", "b/1"}
		asked := make(chan error)
		go func() { asked <- x.Confirm(t.Context(), Now(), 1, voters, "a/1", func() {}) }()
		synctest.Wait()
		expect("somebody asks", 0)
		go func() {
			time.Sleep(beat / 10)
			_ = x.Confirm(t.Context(), Now(), 1, voters, "a/1", func() {})
		}()
		x.confirmations.recordAnswer("b/1", 1, 1, Now())
		if err := <-asked; err != nil {
			t.Error(err)
		}
		expect("somebody asks soon", beat/10)
		x.confirmations.recordAnswer("b/1", 1, 1, Now())
	})
}
