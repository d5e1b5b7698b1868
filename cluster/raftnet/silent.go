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
// (ended.go), but after a whole election timeout. The candidate first asks the others whether
// they hear from the leader. So a server that is only cut off from the leader causes no election.

// Watch makes the server of m stand for election in groups whose leaders have been silent for
// longer than patience, until ctx ends.
func Watch(ctx context.Context, m *Mux, patience time.Duration) {
	for ctx.Err() == nil {
		now := Now()
		groups, next := m.elections.silent(m.identity.self, now, patience)
		for _, t := range m.open(groups) {
			go succeed(ctx, m, t)
		}
		task.Pause(ctx, next-now)
		// If this process was paused, it has yet to read what leaders have sent meanwhile.
		if Now()-next > patience/8 {
			task.Pause(ctx, patience/4)
		}
	}
}

// silent returns the groups in which it is the turn of self to replace a leader that was silent
// for longer than patience. Their next turn comes after as much time again. next is when the
// next turn may come.
func (e *elections) silent(self string, now, patience time.Duration) (groups []uint32, next time.Duration) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	next = now + patience
	for id, l := range e.leads {
		rank := l.rank(id, self)
		if l.leader == "" || rank < 0 {
			continue
		}
		turn := max(l.heard.at()+time.Duration(rank)*standEvery, l.stood.at()) + patience
		if turn <= now {
			groups = append(groups, id)
			l.stood.set(now)
			turn = now + patience
		}
		next = min(next, turn)
	}
	return groups, next
}

// rank is when it is the turn of a server to replace the leader of a group: 0 for the first, -1
// for never. Each group begins with another voter, so that leaderships spread.
func (l *lead) rank(group uint32, server string) int {
	left := slices.DeleteFunc(slices.Clone(l.voters), func(s string) bool { return s == l.leader })
	at := slices.Index(left, server)
	if at < 0 {
		return -1
	}
	n := len(left)
	return (at - int(group)%n + n) % n
}

// moment is a time on the clock of Now. Safe for concurrent use.
type moment struct{ atomic.Int64 }

func (m *moment) at() time.Duration     { return time.Duration(m.Load()) }
func (m *moment) set(now time.Duration) { m.Store(int64(now)) }

// succeed stands for election in a group if a majority of its voters do not hear from the leader
// either.
func succeed(parent context.Context, m *Mux, t *Transport) {
	ctx, over := context.WithTimeout(parent, standEvery)
	defer over()
	leader, voters := m.elections.known(t.group)
	if leader == "" || m.elections.abstains.Load() || !isLeaderless(ctx, t, leader, voters) {
		return
	}
	m.log.Info("a leader does not answer: this node stands for election", "peer", leader, "group", t.group)
	t.stand(ctx)
}

// known returns the leader that this server follows in a group, and the group's voters.
func (e *elections) known(group uint32) (leader string, voters []string) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	if l := e.leads[group]; l != nil {
		leader, voters = l.leader, l.voters
	}
	return leader, voters
}

// question is the log index in a pre-vote request that is no request for a vote, but the question
// whether the receiver hears from a leader. Older builds refuse the pre-vote if they do.
const question = math.MaxUint64

// isLeaderless asks the voters of the group whether they hear from its leader. It reports whether
// a majority, with this server, does not, and nobody who answers earlier does.
func isLeaderless(ctx context.Context, t *Transport, leader string, voters []string) bool {
	self := []byte(t.identity.self)
	settled, _ := t.role.settledTerm()
	q := &raft.RequestPreVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self},
		Term:      settled + 1, LastLogIndex: question, LastLogTerm: question,
	}
	hears := make(chan bool, len(voters))
	for _, v := range voters {
		if v == t.identity.self {
			continue
		}
		go func() {
			var a raft.RequestPreVoteResponse
			if t.streams.ask(raft.ServerAddress(v), KindPreVote, standEvery, encodePreVote(q), &a) == nil {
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

// answer answers a question of isLeaderless, or the message of passTurn. ok is false for any other request.
func answer(m *Mux, t *Transport, from string, cmd any) (a raft.RPCResponse, ok bool) {
	q, vote := cmd.(*raft.RequestPreVoteRequest)
	if !vote || q.LastLogIndex != question && q.LastLogIndex != yourTurn {
		return a, false
	}
	if err := m.identity.silence(t.group); err != nil {
		return raft.RPCResponse{Error: err}, true
	}
	if q.LastLogIndex == yourTurn {
		go m.takeTurn(from, q.Term, t)
	}
	return raft.RPCResponse{Response: &raft.RequestPreVoteResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.identity.self), Addr: []byte(m.identity.self)},
		Term:      q.Term, Granted: !t.role.isLeader() && !m.elections.hears(t.group, 3*t.interval()),
	}}, true
}

// hears reports whether a group has a leader that this server has heard lately.
func (e *elections) hears(group uint32, lately time.Duration) bool {
	e.mu.RLock()
	defer e.mu.RUnlock()
	l := e.leads[group]
	return l == nil || Now()-l.heard.at() < lately
}
