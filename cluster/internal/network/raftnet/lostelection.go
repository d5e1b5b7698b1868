package raftnet

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Under load, the first follower that stands for election may lack the leader's last entries, and then gets
// no vote from those that have them (Raft §5.4.1). Only the candidate knows when it can no longer
// win. It then passes the turn to a voter that refused it, and that voter starts an election at
// once. The voter's log is longer, so the turn is passed on a few times at most.

// passTurnIndex, as the log index of a pre-vote request, says that the sender has lost the election
// of the request's term.
const passTurnIndex = leaderQueryIndex - 1

// tally counts the votes that this server did not get as a candidate.
type tally struct {
	term   uint64
	denied []string // the voters that have refused or not answered
	ahead  string   // the last voter that has refused
	passed bool
}

// countVote records a voter's answer to this server's vote request in a term; nil means no answer.
// When the election can no longer be won, it returns a voter that has refused, once in a term. The
// former leader does not count: it has ended, or its log is longer.
func (e *elections) countVote(group uint32, term uint64, voter string, answer *raft.RequestVoteResponse) (ahead string) {
	if answer != nil && answer.Granted {
		return ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.leaders[group]
	if l == nil || l.term != term || l.leader != "" {
		return ""
	}
	t := &l.tally
	if t.term != term {
		*t = tally{term: term, denied: []string{l.former}}
	}
	t.denied = append(t.denied, voter)
	if answer != nil && answer.Term == term && voter != l.former { // else the voter follows a leader, or is in a later election
		t.ahead = voter
	}
	possible := 0
	for _, v := range l.voters {
		if !slices.Contains(t.denied, v) {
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
		Term:      term, LastLogIndex: passTurnIndex,
	}
	if err := t.streams.callElection(raft.ServerAddress(to), KindPreVote, candidacyInterval, encodePreVote(q), &raft.RequestPreVoteResponse{}); err != nil {
		t.log.Debug("could not ask the next replica to start an election", "group", t.group, "to", to, "err", err)
	}
}

// followedBefore returns the leader that this server still follows from a term before this one; "" if it has
// voted since, stands itself, or knows a newer leader. It is also "" if self, this server, is no voter: the
// candidate may have missed that, and raft would let self lead.
func (e *elections) followedBefore(group uint32, term uint64, self string) (leader string) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if l := e.leaders[group]; l != nil && l.term < term && slices.Contains(l.voters, self) {
		return l.leader
	}
	return ""
}

// takeTurn stands for election in place of a candidate that has lost in a term. Raft may have refused the
// vote because of another request, whose answer is not recorded yet. So takeTurn waits a moment first.
func (m *Mux) takeTurn(candidate string, term uint64, t *Transport) {
	time.Sleep(votePollInterval)
	if leader := m.elections.followedBefore(t.group, term, m.identity.self); leader != "" && !m.elections.abstains.Load() {
		m.log.Info("a candidate lacks log entries: starting an election", "peer", candidate, "group", t.group)
		m.replaceLeader(leader, t)
	}
}
