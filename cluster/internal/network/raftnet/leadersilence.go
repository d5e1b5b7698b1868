package raftnet

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/task"
)

// When the machine of a leader fails, or its process hangs, nothing refuses connections. Raft's
// own timers are random: it takes up to three election timeouts until a majority of them has run
// out. So the servers here replace a silent leader in turn, as they do with one that has ended
// (leaderexit.go), but after a whole election timeout. The candidate first asks the others whether
// they hear from the leader. So a server that is only cut off from the leader causes no election.

// Watch makes the server of m stand for election in groups whose leaders have been silent for
// longer than patience, until ctx ends.
func Watch(ctx context.Context, m *Mux, patience time.Duration) {
	for ctx.Err() == nil {
		now := Now()
		groups, next := m.elections.groupsWithSilentLeader(m.identity.self, now, patience)
		for _, t := range m.transportsOf(groups) {
			go replaceSilentLeader(ctx, m, t)
		}
		task.Pause(ctx, next-now)
		// If this process was paused, it has yet to read what leaders have sent meanwhile.
		if Now()-next > patience/8 {
			task.Pause(ctx, patience/4)
		}
	}
}

// groupsWithSilentLeader returns the groups in which it is the turn of self to replace a leader that was silent
// for longer than patience. The next turn in these groups comes after another patience. next is
// when the next turn may come.
func (e *elections) groupsWithSilentLeader(self string, now, patience time.Duration) (groups []uint32, next time.Duration) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	next = now + patience
	for id, l := range e.leaders {
		rank := l.rank(id, self)
		if l.leader == "" || rank < 0 {
			continue
		}
		turn := max(l.lastHeard.at()+time.Duration(rank)*candidacyInterval, l.lastTurn.at()) + patience
		if turn <= now {
			groups = append(groups, id)
			l.lastTurn.set(now)
			turn = now + patience
		}
		next = min(next, turn)
	}
	return groups, next
}

// rank is a server's position in the order in which voters replace the leader of a group: 0 for the
// first, -1 for never. Each group begins with another voter, so that leaderships spread.
func (l *leaderRecord) rank(group uint32, server string) int {
	left := slices.DeleteFunc(slices.Clone(l.voters), func(s string) bool { return s == l.leader })
	at := slices.Index(left, server)
	if at < 0 {
		return -1
	}
	n := len(left)
	return (at - int(group)%n + n) % n
}

// atomicTime is a time on the clock of Now. Safe for concurrent use.
type atomicTime struct{ atomic.Int64 }

func (m *atomicTime) at() time.Duration     { return time.Duration(m.Load()) }
func (m *atomicTime) set(now time.Duration) { m.Store(int64(now)) }

// replaceSilentLeader stands for election in a group if a majority of its voters do not hear from the leader
// either.
func replaceSilentLeader(parent context.Context, m *Mux, t *Transport) {
	ctx, over := context.WithTimeout(parent, candidacyInterval)
	defer over()
	leader, voters := m.elections.leaderAndVoters(t.group)
	if leader == "" || m.elections.abstains.Load() || !isLeaderless(ctx, t, leader, voters) {
		return
	}
	m.log.Info("the leader does not answer: starting an election", "peer", leader, "group", t.group)
	t.startElection(ctx)
}

// leaderAndVoters returns the leader that this server follows in a group, and the group's voters.
func (e *elections) leaderAndVoters(group uint32) (leader string, voters []string) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if l := e.leaders[group]; l != nil {
		leader, voters = l.leader, l.voters
	}
	return leader, voters
}

// leaderQueryIndex, as the log index of a pre-vote request, asks whether the receiver hears from a
// leader; it asks for no vote.
const leaderQueryIndex = math.MaxUint64

func (t *Transport) leaderQuery() *raft.RequestPreVoteRequest {
	self := []byte(t.identity.self)
	settled, _ := t.role.lastAcceptedTerm()
	return &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self},
		Term:      settled + 1, LastLogIndex: leaderQueryIndex, LastLogTerm: leaderQueryIndex,
	}
}

// isLeaderless asks the voters of the group whether they hear from its leader. It returns true once
// a majority, including this server, does not. It returns false as soon as one voter does.
func isLeaderless(ctx context.Context, t *Transport, leader string, voters []string) bool {
	q := t.leaderQuery()
	hears := make(chan bool, len(voters))
	for _, v := range voters {
		if v == t.identity.self {
			continue
		}
		go func() {
			var a raft.RequestPreVoteResponse
			if t.streams.callElection(raft.ServerAddress(v), KindPreVote, candidacyInterval, encodePreVote(q), &a) == nil {
				hears <- v == leader || !a.Granted
			}
		}()
	}
	for silent := 1; silent <= len(voters)/2; silent++ {
		select {
		case some := <-hears:
			if some {
				return false
			}
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// answerElectionSignal answers the special pre-votes of isLeaderless and passTurn. ok is false for
// any other request.
func answerElectionSignal(m *Mux, t *Transport, from string, cmd any) (a raft.RPCResponse, ok bool) {
	q, vote := cmd.(*raft.RequestPreVoteRequest)
	if !vote || q.LastLogIndex != leaderQueryIndex && q.LastLogIndex != passTurnIndex {
		return a, false
	}
	if err := m.identity.checkActive(t.group); err != nil {
		return raft.RPCResponse{Error: err}, true
	}
	if q.LastLogIndex == passTurnIndex {
		go m.takeTurn(from, q.Term, t)
	}
	return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.identity.self), Addr: []byte(m.identity.self)},
		Term:      q.Term, Granted: !t.role.isLeader() && !m.elections.hasHeardLeader(t.group, heardBeats*t.beatInterval()),
	}}, true
}

// heardBeats is for how many heartbeat intervals a voter says that it hears a leader.
const heardBeats = 3

// hasHeardLeader reports whether a group has a leader that this server has heard lately.
func (e *elections) hasHeardLeader(group uint32, lately time.Duration) bool {
	e.mu.RLock()
	defer e.mu.RUnlock()
	l := e.leaders[group]
	return l == nil || Now()-l.lastHeard.at() < lately
}
