package raftnet

import (
	"math"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// heard is an answer that a leader has got.
type heard struct {
	peer        raft.ServerAddress
	asked, term uint64 // terms of the request and of the answer
	sent        time.Duration
}

// TestConfirmedByAQuorum: a leader may serve reads up to a time if a quorum has answered what it sent at that time or later,
// in its term. Answers come in any order, and those of other terms, of other servers, or to older requests prove nothing.
// If it took too few answers for a quorum, a deposed leader could serve outdated sessions.
func TestConfirmedByAQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		servers := []raft.ServerAddress{"a", "b", "c", "d", "e", "f", "g"}
		voters := servers[:rapid.IntRange(1, len(servers)-1).Draw(t, "voters")]
		self := servers[rapid.IntRange(0, len(servers)-1).Draw(t, "self")]
		const term = 2
		c, others := &confirmations{}, false // others: an answer in another term has come
		var all []heard
		for range rapid.IntRange(0, 20).Draw(t, "answers") {
			h := heard{
				peer:  servers[rapid.IntRange(0, len(servers)-1).Draw(t, "peer")],
				asked: rapid.SampledFrom([]uint64{1, 2, 2, 2, 2, 3}).Draw(t, "asked"),
				sent:  time.Duration(rapid.IntRange(1, 9).Draw(t, "sent")),
			}
			h.term = h.asked + uint64(rapid.IntRange(0, 5).Draw(t, "later")/5)
			others = others || h.asked != term || h.term != term
			c.recordAnswer(h.peer, h.asked, h.term, h.sent)
			all = append(all, h)
		}
		answered := func(at time.Duration) (n int) {
			for _, v := range voters {
				has := v == self
				for _, h := range all {
					has = has || h.peer == v && h.asked == term && h.term == term && h.sent >= at
				}
				if has {
					n++
				}
			}
			return n
		}
		quorum, got := len(voters)/2+1, c.confirmedAt(term, voters, self)
		if got > 0 && answered(got) < quorum {
			t.Fatalf("confirmed at %d by %d of %d voters: %+v", got, answered(got), len(voters), all)
		}
		if next := got + 1; !others && next < 10 && answered(next) >= quorum {
			t.Fatalf("confirmed at %d, although %d of %d voters have answered later requests: %+v", got, answered(next), len(voters), all)
		}
		if c.confirmedAt(term, nil, self) != 0 {
			t.Fatal("confirmed by nobody")
		}
	})
}

// TestProgress: the leader of a group removes a replica, or gives it a vote, only if it knows how far the others are. What a
// peer has answered before it lost its log, or to a leader of another term, does not count.
func TestProgress(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &confirmations{}
		const term = 2
		want, since := uint64(0), time.Duration(0)
		for range rapid.IntRange(0, 20).Draw(t, "steps") {
			if rapid.IntRange(0, 5).Draw(t, "lost") == 0 {
				before := Now()
				c.unmatch("b")
				want, since = 0, before
				continue
			}
			index, asked := rapid.Uint64Range(1, 9).Draw(t, "index"), rapid.Uint64Range(term-1, term).Draw(t, "term")
			sent := since - time.Second // before the log was lost, if it was
			if late := rapid.Bool().Draw(t, "late"); !late || since == 0 {
				sent = Now() + time.Second
				if asked == term {
					want = max(want, index)
				}
			}
			c.recordMatch("b", asked, index, sent)
		}
		if got, silent := c.Progress(term, "b"); got != want || silent != math.MaxInt64 {
			t.Fatalf("the log agrees up to %d, want %d; silent for %v", got, want, silent)
		}
		c.recordAnswer("b", term, term, Now()-time.Minute)
		if _, silent := c.Progress(term, "b"); silent < time.Minute || silent > time.Hour {
			t.Fatalf("silent for %v, and a minute has passed", silent)
		}
		if got, silent := c.Progress(term+1, "b"); got != 0 || silent != math.MaxInt64 {
			t.Fatalf("in the next term the log agrees up to %d, silent for %v", got, silent)
		}
	})
}
