package raftgroup

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// Server a is away while d replaces c. Then b dies and a returns: a and d are a majority, but a has
// never heard of d, or knows it only as a non-voter.
func TestReturningServerVotesForNewcomer(t *testing.T) {
	for name, knowsNonvoter := range map[string]bool{"unknown": false, "non-voter": true} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				g := newGroup(t, "b", "a", "c")
				g.commit(1)
				g.start("d")
				add := func(r *instance) raft.Future { return r.AddNonvoter("d/d", "d/d", 0, 0) }
				if knowsNonvoter {
					g.reconfigure(add)
				}
				g.commit(2)
				eventually(t, "a has all entries", func() bool {
					return g.servers["a"].instance.Load().LastIndex() == g.leader().instance.Load().LastIndex()
				})
				g.stop("a")
				g.reconfigure(add)
				g.reconfigure(func(r *instance) raft.Future { return r.AddVoter("d/d", "d/d", 0, 0) })
				g.reconfigure(func(r *instance) raft.Future { return r.RemoveServer("c/d", 0, 0) })
				g.stop("c")
				g.commit(3)
				g.expect(1, 2, 3)
				g.stop("d")
				g.stop("b")
				g.start("a")
				g.start("d")
				g.leader()
				g.expect(1, 2, 3)
			})
		})
	}
}

// A removed server does not know of its removal. It cannot depose the leader, not even with a request that
// skips the pre-vote.
func TestRemovedServerGetsNoVote(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b", "c")
		g.commit(1)
		g.expect(1)
		stale := g.servers["c"].instance.Load().LastIndex()
		g.reconfigure(func(r *instance) raft.Future { return r.RemoveServer("c/d", 0, 0) })
		g.commit(2)
		leader := g.leader()
		term := leader.instance.Load().CurrentTerm()
		request := &raft.RequestVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("c/d"), Addr: []byte("c/d")},
			Term:      term + 1, LastLogTerm: term, LastLogIndex: stale, LeadershipTransfer: true,
		}
		var answer raft.RequestVoteResponse
		eventually(t, "the leader answers", func() bool {
			return g.servers["c"].instance.Load().transport.RequestVote(leader.cfg.Self, raft.ServerAddress(leader.cfg.Self), request, &answer) == nil
		})
		if answer.Granted || answer.Term != term {
			t.Errorf("the vote is granted: %t, in term %d; the leader's term was %d", answer.Granted, answer.Term, term)
		}
	})
}

// reconfigure makes a change of members, by whoever leads.
func (g *group) reconfigure(change func(*instance) raft.Future) {
	g.t.Helper()
	eventually(g.t, "the members change", func() bool { return change(g.leader().instance.Load()).Error() == nil })
}
