package raftnet

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestSilentLeader: a server replaces a leader that it does not hear, unless another one hears it.
// Raft's own timers only help if a vote is lost.
func TestSilentLeader(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		l := &links{}
		ms, _ := startVoters(t, 3, l)
		for _, m := range ms {
			m.mux.Group(1).SetElection(electionTimeout)
		}
		first := commit(t, ms, "one") // now all follow
		rest, _ := others(ms, first)
		a, b := rest[0], rest[1]
		await(t, "the entry on all servers", func() bool { // or else one of them gets no votes
			return min(a.raft.LastIndex(), b.raft.LastIndex()) == first.raft.LastIndex()
		})
		silent := func(m *member) {
			m.mux.elections.mu.RLock()
			defer m.mux.elections.mu.RUnlock()
			m.mux.elections.leaders[1].lastHeard.set(-time.Hour)
		}
		leaderless := func() bool {
			leader, voters := a.mux.elections.leaderAndVoters(1)
			return isLeaderless(t.Context(), a.mux.Group(1), leader, voters)
		}

		l.isolate(true, first.self, a.self)
		silent(a)
		if leaderless() {
			t.Error("the other server hears the leader, and yet there is to be an election")
		}
		l.isolate(true, first.self, b.self)
		await(t, "a candidate", func() bool {
			silent(b) // each time: it may still be at a last message of the leader
			replaceSilentLeader(t.Context(), a.mux, a.mux.Group(1))
			return len(a.log.With("starting an election")) > 0
		})
		commit(t, rest, "two")
	})
}

// TestWatchedLeaders: the voters replace a silent leader in turn, and none does so in time before
// it has been silent for long enough.
func TestWatchedLeaders(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const patience = time.Second
		voters := "abcdefg"[:rapid.IntRange(2, 7).Draw(t, "voters")]
		group := rapid.Uint32Range(0, 9).Draw(t, "group")
		heard := time.Duration(rapid.IntRange(0, 1000).Draw(t, "heard")) * time.Millisecond
		turns := map[time.Duration]bool{}
		for _, self := range "abcdefgX" {
			var e elections
			e.setVoters(group, servers(voters+"X"))
			e.setLeader(group, 1, "a")
			e.leaders[group].lastHeard.set(heard)
			groups, turn := e.groupsWithSilentLeader(string(self), heard, patience)
			if len(groups) > 0 {
				t.Fatalf("%c stands for election at once", self)
			}
			if turn != heard+patience { // a later turn, or none
				if groups, _ := e.groupsWithSilentLeader(string(self), turn-1, patience); len(groups) > 0 {
					t.Fatalf("%c stands before its turn", self)
				}
			}
			groups, _ = e.groupsWithSilentLeader(string(self), heard+patience+time.Hour, patience)
			if votes := self > 'a' && int(self-'a') < len(voters); votes != (len(groups) > 0) {
				t.Fatalf("%c stands for election: %v", self, groups)
			} else if votes {
				at := heard + patience + time.Duration(e.leaders[group].rank(group, string(self)))*candidacyInterval
				if turns[at] {
					t.Fatalf("%c has its turn together with another server", self)
				}
				turns[at] = true
			}
			if groups, _ := e.groupsWithSilentLeader(string(self), heard+patience+time.Hour, patience); len(groups) > 0 {
				t.Fatalf("%c stands twice", self)
			}
			if e.leaders[group].lastHeard.at() != heard {
				t.Fatalf("%c would tell the next candidate that it has heard the leader", self)
			}
		}
		if !turns[heard+patience] {
			t.Fatalf("nobody has the first turn: %v", turns)
		}
	})
}

// TestLeaderIsAsked: a server that was away and asks whether the group has a leader may ask that leader. The
// leader never answers that there is none.
func TestLeaderIsAsked(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		ms, _ := startVoters(t, 3, nil)
		lead := commit(t, ms, "one")
		rest, _ := others(ms, lead)
		for _, m := range ms {
			m.mux.Group(1).SetElection(time.Nanosecond) // what was heard before does not count
		}
		for range 20 {
			if isLeaderless(t.Context(), rest[0].mux.Group(1), rest[1].self, []string{rest[0].self, lead.self}) {
				t.Fatal("the leader says that there is none")
			}
		}
	})
}
