package raftnet

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// Followers replace a silent leader only after an election timeout, because it may be slow.
// But if the leader's process has ended, its machine shows that at once: connections break,
// and its port is closed. Then its followers start elections without waiting, one after the
// other, so that votes do not split. They may be wrong, for example because a firewall
// refuses connections in the machine's name. That only causes one more election
// (Raft §3.10), if they reach the other voters. A candidate that cannot win passes its turn on:
// see lostelection.go.

// elections is what this node knows about the leaders of its groups, so that it can stand
// for election as soon as a leader's process has ended. It also knows whether this node
// leaves elections to others. mu guards the maps.
type elections struct {
	abstains atomic.Bool

	mu       sync.RWMutex
	leaders  map[uint32]*leaderRecord // by group; only those whose voters are known
	handling map[string]bool          // servers for which Mux.handleBrokenStream is running
}

// leaderRecord is what a follower knows about a group's leader. elections.mu guards it.
type leaderRecord struct {
	leader string   // the last server whose AppendEntries raft accepted; "" after a vote
	term   uint64   // the term of that request or vote
	voters []string // voters of the committed configuration, sorted
	// lastHeard is when the leader's last message arrived, or when this server last voted.
	lastHeard atomicTime
	// lastTurn is when it was last this server's turn to replace the silent leader.
	lastTurn atomicTime
	// pendingVotes counts the candidates that wait for this server's vote. Raft answers them after an
	// fsync.
	pendingVotes int
	// former is the last server that was leader, and tally this server's latest candidacy.
	former string
	tally  tally
}

// ErrAbstains is the error of this node's own pre-vote requests while it abstains.
var ErrAbstains = errors.New("this node leaves the election to others")

// Abstain makes this node leave elections to others, in every group; with on false it ends
// that. The node still votes, but it asks for votes only when a group has had no leader for
// abstainTime. It is for a node that should lead only if no other one can.
func (e *elections) Abstain(on bool) { e.abstains.Store(on) }

// recordOf returns the record of a group; it makes one if there is none. mu is held.
func (e *elections) recordOf(group uint32) *leaderRecord {
	l := e.leaders[group]
	if l == nil {
		l = &leaderRecord{}
		if e.leaders == nil {
			e.leaders = make(map[uint32]*leaderRecord)
		}
		e.leaders[group] = l
	}
	return l
}

// setVoters updates the voters of a group from its configuration.
func (e *elections) setVoters(group uint32, servers []raft.Server) {
	var voters []string
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		}
	}
	slices.Sort(voters)
	e.mu.Lock()
	defer e.mu.Unlock()
	if voters == nil {
		delete(e.leaders, group)
		return
	}
	l := e.recordOf(group)
	l.voters = voters
	if !slices.Contains(voters, l.leader) {
		l.leader = ""
	}
}

// recordAnswer updates the leader of a group from raft's answer to another server's request.
func (e *elections) recordAnswer(group uint32, from string, cmd, response any) {
	switch r := response.(type) {
	case *raft.AppendEntriesResponse:
		if r.Term == cmd.(*raft.AppendEntriesRequest).Term {
			e.setLeader(group, r.Term, from)
		}
	case *raft.RequestVoteResponse:
		if r.Granted {
			e.setLeader(group, cmd.(*raft.RequestVoteRequest).Term, "")
		}
	}
}

// countVoteRequest notes that a vote request has come (n is 1) or is answered (n is -1). It ignores other
// requests.
func (e *elections) countVoteRequest(group uint32, cmd any, n int) {
	if _, vote := cmd.(*raft.RequestVoteRequest); !vote {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.leaders[group]; l != nil {
		l.pendingVotes = max(l.pendingVotes+n, 0) // the record may be younger than the request
	}
}

// follows reports whether this server still follows leader in a group, and whether a candidate
// waits for its vote there.
func (e *elections) follows(group uint32, leader string) (follows, asked bool) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	l := e.leaders[group]
	return l != nil && l.leader == leader, l != nil && l.pendingVotes > 0
}

// setLeader records the leader that this server follows in a term ("" for none yet), and the time
// of this contact. Each server's requests have their own goroutine, so outdated calls may come
// late; they change nothing.
func (e *elections) setLeader(group uint32, term uint64, leader string) {
	e.mu.RLock()
	l := e.leaders[group]
	known := l == nil || l.knows(term, leader)
	if l != nil && l.term <= term {
		l.lastHeard.set(Now())
	}
	e.mu.RUnlock()
	if known {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.recordOf(group); !l.knows(term, leader) {
		l.term, l.leader, l.former = term, leader, cmp.Or(leader, l.former)
	}
}

// knows reports whether the record has a leader of a term, or something newer.
func (l *leaderRecord) knows(term uint64, leader string) bool {
	return term < l.term || term == l.term && (leader == "" || leader == l.leader)
}

// groupsInTurn returns the groups of leader in which self, this server, has the given rank among
// the remaining voters.
func (e *elections) groupsInTurn(leader, self string, rank int) (groups []uint32) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for id, l := range e.leaders {
		if l.leader == leader && l.rank(id, self) == rank {
			groups = append(groups, id)
		}
	}
	return groups
}

// beginBrokenStream returns false if Mux.handleBrokenStream already runs for a server. Otherwise the caller
// must call endBrokenStream.
func (e *elections) beginBrokenStream(server string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.handling[server] {
		return false
	}
	e.handling[server] = true
	return true
}

func (e *elections) endBrokenStream(server string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.handling, server)
}

// handleBrokenStream is called when a stream from a server has broken. If the server's process has
// ended, this server stands for election in its groups, in turn with the other voters.
// It returns after the last turn.
func (m *Mux) handleBrokenStream(server string) {
	if m.isClosed() || !m.elections.beginBrokenStream(server) {
		return
	}
	defer m.elections.endBrokenStream(server)
	node, _, _ := strings.Cut(server, "/")
	if m.elections.abstains.Load() || !m.pool.hasEnded(node) {
		return
	}
	for rank := range maxCandidates {
		groups := m.transportsOf(m.elections.groupsInTurn(server, m.identity.self, rank))
		if len(groups) > 0 {
			m.log.Info("the leader's process has ended: starting an election", "peer", server, "groups", len(groups))
		}
		for _, t := range groups {
			go func() {
				if !m.isRefusedByVoters(server, t) {
					m.replaceLeader(server, t)
				}
			}()
		}
		time.Sleep(candidacyInterval)
	}
}

// isRefusedByVoters reports whether calls to so many voters fail at once that this server cannot be elected. As a
// candidate it would only raise its term, and with that depose the leader when the firewall opens. The group would
// then be without one for an election timeout, in which leases end. Voters that are slow to answer do not count.
func (m *Mux) isRefusedByVoters(leader string, t *Transport) bool {
	_, voters := m.elections.leaderAndVoters(t.group)
	q, answers, asked := t.leaderQuery(), make(chan error, len(voters)), 0
	for _, v := range voters {
		if v != leader && v != m.identity.self {
			asked++
			go func() {
				answers <- t.streams.callElection(raft.ServerAddress(v), KindPreVote, candidacyInterval, encodePreVote(q), &raft.RequestPreVoteResponse{})
			}()
		}
	}
	late := time.After(candidacyInterval / 10) // most of the turn is left for the election
	for needed := len(voters) / 2; needed > 0; asked-- {
		if asked < needed {
			return true
		}
		select {
		case err := <-answers:
			if err == nil {
				needed--
			}
		case <-late:
			return false
		}
	}
	return false
}

// replaceLeader stands for election in a group whose leader has ended. If another candidate has asked
// for this server's vote, it first waits until raft has answered: a second candidacy would
// depose the other server as soon as that has won.
func (m *Mux) replaceLeader(leader string, t *Transport) {
	for {
		switch follows, asked := m.elections.follows(t.group, leader); {
		case !follows:
			return
		case !asked:
			turn, over := context.WithTimeout(context.Background(), candidacyInterval)
			defer over()
			t.startElection(turn) // a group that is busy misses its turn
			return
		}
		time.Sleep(votePollInterval)
	}
}

// hasEnded reports whether all addresses of a node refuse connections. It tries several
// times, because a dying process may close its connections a moment before its port.
func (p *Pool) hasEnded(node string) bool {
	hostports, err := p.cfg.Resolve(node)
	if err != nil {
		return false
	}
	d := &dialer{pool: p, node: node, class: Control}
	for tries := 0; len(hostports) > 0; {
		c, err := d.dialOne(context.Background(), endpoint{hostports[0], hostports[0]}, dialTimeout)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			hostports = hostports[1:]
			continue
		case err == nil:
			c.Close()
		case !errors.Is(err, syscall.ECONNRESET): // a port that closes resets the connections in its backlog
			return false
		}
		if tries++; tries == portCheckTries {
			return false
		}
		time.Sleep(portCheckInterval)
	}
	return true
}
