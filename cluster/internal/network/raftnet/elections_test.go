package raftnet

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// servers returns a configuration from names; those in capitals do not vote.
func servers(names string) (all []raft.Server) {
	for _, name := range names {
		s := raft.Server{ID: raft.ServerID(name)}
		if name < 'a' {
			s.Suffrage = raft.Nonvoter
		}
		all = append(all, s)
	}
	return all
}

// TestTurns: when a leader has ended, each other voter has one turn in each of its groups, and never
// two voters at the same time, because votes would split.
func TestTurns(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		voters := "abcdefg"[:rapid.IntRange(1, 7).Draw(t, "voters")]
		groups := rapid.Uint32Range(1, 5).Draw(t, "groups")
		var e elections
		for group := range groups {
			e.setVoters(group, servers(voters+"XY"))
			e.setLeader(group, 1, "a")
		}
		e.setVoters(99, servers(voters))
		e.setLeader(99, 1, "b") // another leader, if b votes
		turns := map[string]int{}
		for rank := range maxCandidates {
			standing := map[uint32]string{}
			for _, self := range "abcdefgXY" {
				for _, group := range e.groupsInTurn("a", string(self), rank) {
					if other := standing[group]; other != "" {
						t.Fatalf("turn %d in group %d: %s and %c", rank, group, other, self)
					}
					standing[group] = string(self)
					turns[fmt.Sprint(string(self), group)]++
				}
			}
		}
		for group := range groups {
			for _, self := range "abcdefgXY" {
				want := 0
				if self > 'a' && slices.Contains([]rune(voters), self) && len(voters)-1 <= maxCandidates {
					want = 1
				}
				if got := turns[fmt.Sprint(string(self), group)]; got != want && len(voters)-1 <= maxCandidates {
					t.Fatalf("%c has %d turns in group %d, want %d", self, got, group, want)
				}
			}
		}
	})
}

// TestFollowedLeader: a server follows the leader whose entries it accepts, until it votes for another
// one. Only the end of this leader concerns it. Answers to several servers may be recorded in another order.
func TestFollowedLeader(t *testing.T) {
	accepted := &raft.AppendEntriesResponse{Term: 3}
	granted := &raft.RequestVoteResponse{Granted: true}
	for _, tc := range []struct {
		name     string
		from     string
		cmd      any
		response any
		follows  string
	}{
		{"entries of this term", "b", &raft.AppendEntriesRequest{Term: 3}, accepted, "b"},
		{"entries of an earlier term", "b", &raft.AppendEntriesRequest{Term: 2}, accepted, "a"},
		{"entries accepted before a led", "b", &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{Term: 1}, "a"},
		{"a vote", "b", &raft.RequestVoteRequest{Term: 3}, granted, ""},
		{"the vote for a", "a", &raft.RequestVoteRequest{Term: 2}, granted, "a"},
		{"no vote", "b", &raft.RequestVoteRequest{Term: 3}, &raft.RequestVoteResponse{}, "a"},
		{"a question before an election", "b", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{Granted: true}, "a"},
		{"no answer", "b", &raft.AppendEntriesRequest{Term: 3}, nil, "a"},
	} {
		var e elections
		e.setVoters(1, servers("abc"))
		e.setLeader(1, 2, "a")
		e.recordAnswer(1, tc.from, tc.cmd, tc.response)
		if follows, _ := e.follows(1, tc.follows); !follows {
			t.Errorf("%s: follows %q, want %q", tc.name, e.leaders[1].leader, tc.follows)
		}
	}
	var e elections
	e.recordAnswer(1, "b", &raft.AppendEntriesRequest{Term: 3}, accepted)
	if len(e.leaders) > 0 {
		t.Error("a group without known voters has a record")
	}
	e.setVoters(1, servers("abc"))
	e.setLeader(1, 1, "a")
	if e.setVoters(1, servers("bcA")); e.leaders[1].leader != "" {
		t.Error("it follows a server that does not vote any more")
	}
	if e.setVoters(1, nil); len(e.leaders) > 0 {
		t.Error("a group that has gone has a record")
	}
}

// TestDefeatedCandidates: the candidate b passes its turn on once, when it cannot win any more. a was the leader.
func TestDefeatedCandidates(t *testing.T) {
	answers := map[byte]*raft.RequestVoteResponse{'+': {Term: 3, Granted: true}, '-': {Term: 3}, '<': {Term: 2}, '>': {Term: 4}, '?': nil}
	for _, tc := range []struct{ name, voters, answers, passed string }{
		{"its log is shorter", "abc", "c-", "c"},
		{"it has the vote", "abc", "a? c+", ""},
		{"the voter stays with its leader", "abc", "c<", ""},
		{"the voter is in a later election", "abc", "c>", ""},
		{"only the leader has refused", "abc", "a- c?", ""},
		{"others may elect it", "abcde", "a? c- d+", ""},
		{"two of five refuse", "abcde", "c- d- e-", "d"},
		{"one refuses, and another is dead", "abcde", "c- d+ e?", "c"},
	} {
		var e elections
		e.setVoters(1, servers(tc.voters))
		e.setLeader(1, 2, "a")
		e.setLeader(1, 3, "")
		passed := ""
		for a := range strings.FieldsSeq(tc.answers) {
			passed += e.countVote(1, 3, a[:1], answers[a[1]])
		}
		if passed != tc.passed {
			t.Errorf("%s: the turn goes to %q, want %q", tc.name, passed, tc.passed)
		}
	}
}

// TestTurnIsTaken: a server takes the turn of a candidate of term 3 only if nothing has happened since it followed a.
func TestTurnIsTaken(t *testing.T) {
	for _, tc := range []struct {
		name         string
		term         uint64
		leader, want string
	}{{"nothing", 2, "a", "a"}, {"it has voted, or stands itself", 3, "", ""}, {"another has won", 3, "d", ""}} {
		var e elections
		e.setVoters(1, servers("abcde"))
		e.setLeader(1, 2, "a")
		e.setLeader(1, tc.term, tc.leader)
		if got := e.followedBefore(1, 3, "b"); got != tc.want {
			t.Errorf("%s: it replaces %q, want %q", tc.name, got, tc.want)
		}
		if got := e.followedBefore(1, 3, "f"); got != "" {
			t.Errorf("%s: a server without a vote replaces %q", tc.name, got)
		}
	}
}

// TestWaitingCandidates: only requests for a vote count, each until it is answered.
func TestWaitingCandidates(t *testing.T) {
	var e elections
	vote := &raft.RequestVoteRequest{}
	e.countVoteRequest(1, vote, 1) // before the voters are known
	e.setVoters(1, servers("abc"))
	for i, step := range []struct {
		cmd   any
		n     int
		asked bool
	}{
		{vote, -1, false}, {&raft.AppendEntriesRequest{}, 1, false}, {vote, 1, true}, {vote, 1, true}, {vote, -1, true}, {vote, -1, false},
	} {
		e.countVoteRequest(1, step.cmd, step.n)
		if _, asked := e.follows(1, ""); asked != step.asked {
			t.Errorf("step %d: a candidate waits: %t", i, asked)
		}
	}
}

// TestConfirmedIsAQuorum: for the time that confirmed returns, a majority of the voters has answered
// requests sent then or later, and for no later time.
func TestConfirmedIsAQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var voters []raft.ServerAddress
		for i := range rapid.IntRange(1, 7).Draw(t, "voters") {
			voters = append(voters, raft.ServerAddress(rune('a'+i)))
		}
		var c confirmations
		const term = 2
		latest := map[raft.ServerAddress]time.Duration{} // answered request of the term
		later := map[raft.ServerAddress]bool{}           // has answered in a later term
		for range rapid.IntRange(0, 20).Draw(t, "answers") {
			peer := rapid.SampledFrom(append(voters, "x")).Draw(t, "peer")
			asked, sent := rapid.Uint64Range(1, 3).Draw(t, "asked"), time.Duration(rapid.IntRange(1, 50).Draw(t, "sent"))
			answered := max(asked, rapid.Uint64Range(1, 3).Draw(t, "answered"))
			c.recordAnswer(peer, asked, answered, sent)
			if asked == term && answered == term {
				latest[peer] = max(latest[peer], sent)
			}
			later[peer] = later[peer] || asked == 3
		}
		got := c.confirmedAt(term, voters, "self")
		since := func(at time.Duration) (n int) {
			for _, v := range voters {
				if !later[v] && latest[v] >= at {
					n++
				}
			}
			return n
		}
		if got > 0 && since(got) <= len(voters)/2 || since(got+1) > len(voters)/2 {
			t.Fatalf("confirmed is %d; of %d voters %d have answered since, and %d later; %v", got, len(voters), since(got), since(got+1), latest)
		}
	})
}
