package raftnet

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Under load, the first follower that stands for election may lack the leader's last entries, and then gets
// no vote from those that have them (Raft §5.4.1). Only the candidate knows when it cannot win any more. It then passes
// the turn to one that has refused, which stands at once. That one's log is longer, so the turn is passed
// on a few times at most.

// yourTurn is the log index in a pre-vote request that says that the sender has lost the election of the
// request's term. Older builds take it for a pre-vote, which changes nothing.
const yourTurn = question - 1

// tally has the votes that this server has not got as a candidate.
type tally struct {
	term    uint64
	without []string // the voters that have refused or not answered
	ahead   string   // the last that has refused
	passed  bool
}

// count takes a voter's answer to this server's request in a term, nil if there is none. When that decides that
// the election is lost, it returns a voter that has refused, once. The former leader does not count: it has ended, or
// its log is longer.
func (e *elections) count(group uint32, term uint64, voter string, answer *raft.RequestVoteResponse) (ahead string) {
	if answer != nil && answer.Granted {
		return ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.leads[group]
	if l == nil || l.term != term || l.leader != "" {
		return ""
	}
	t := &l.tally
	if t.term != term {
		*t = tally{term: term, without: []string{l.former}}
	}
	t.without = append(t.without, voter)
	if answer != nil && answer.Term == term && voter != l.former { // else it stays with a leader, or is in a later election
		t.ahead = voter
	}
	possible := 0
	for _, v := range l.voters {
		if !slices.Contains(t.without, v) {
			possible++
		}
	}
	if t.passed || t.ahead == "" || possible > len(l.voters)/2 {
		return ""
	}
	t.passed = true
	return t.ahead
}

// passTurn tells a voter that this server has lost the election of a term.
func (t *Transport) passTurn(to string, term uint64) {
	self := []byte(t.identity.self)
	q := &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self},
		Term:      term, LastLogIndex: yourTurn,
	}
	if err := t.streams.ask(raft.ServerAddress(to), KindPreVote, standEvery, encodePreVote(q), &raft.RequestPreVoteResponse{}); err != nil {
		t.log.Debug("pass the turn to stand for election", "group", t.group, "to", to, "err", err)
	}
}

// followedBefore returns the leader that this server still follows from a term before this one; "" if it has
// voted since, stands itself, or knows a newer leader.
func (e *elections) followedBefore(group uint32, term uint64) (leader string) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if l := e.leads[group]; l != nil && l.term < term {
		return l.leader
	}
	return ""
}

// takeTurn stands for election in place of a candidate that has lost in a term. Raft may have refused the
// vote because of another request, whose answer is not recorded yet. So takeTurn waits a moment first.
func (m *Mux) takeTurn(candidate string, term uint64, t *Transport) {
	time.Sleep(voteTick)
	if leader := m.elections.followedBefore(t.group, term); leader != "" && !m.elections.abstains.Load() {
		m.log.Info("a candidate lacks entries: this node stands for election", "peer", candidate, "group", t.group)
		m.replace(leader, t)
	}
}
