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
// refuses connections in the machine's name. That does no harm: it only causes one more
// election (Raft §3.10). One that cannot win passes its turn on: see defeat.go.

// elections is what this node knows about the leaders of its groups, so that it can stand
// for election as soon as a leader's process has ended. It also knows whether this node
// leaves elections to others. mu guards the maps.
type elections struct {
	abstains atomic.Bool

	mu      sync.RWMutex
	leads   map[uint32]*lead // by group; only those whose voters are known
	missing map[string]bool  // servers for which Mux.missed is running
}

// lead is what a follower knows about a group's leader. elections.mu guards it.
type lead struct {
	leader string   // the last server whose AppendEntries raft accepted; "" after a vote
	term   uint64   // when that was
	voters []string // of the committed configuration, sorted
	// heard is when that server's last message came, or this one last voted.
	heard moment
	// stood is when it was last this server's turn to replace that server for its silence.
	stood moment
	// asked counts the candidates that wait for this server's vote. Raft answers them after an
	// fsync.
	asked int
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

// leadOf returns the record of a group; it makes one if there is none. mu is held.
func (e *elections) leadOf(group uint32) *lead {
	l := e.leads[group]
	if l == nil {
		l = &lead{}
		if e.leads == nil {
			e.leads = make(map[uint32]*lead)
		}
		e.leads[group] = l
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
		delete(e.leads, group)
		return
	}
	l := e.leadOf(group)
	l.voters = voters
	if !slices.Contains(voters, l.leader) {
		l.leader = ""
	}
}

// follow looks at the answer to a request of a server, and records whether this server now
// follows that one.
func (e *elections) follow(group uint32, from string, cmd, response any) {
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

// ask notes that a vote request has come (n is 1) or is answered (n is -1). It ignores other
// requests.
func (e *elections) ask(group uint32, cmd any, n int) {
	if _, vote := cmd.(*raft.RequestVoteRequest); !vote {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.leads[group]; l != nil {
		l.asked = max(l.asked+n, 0) // the record may be younger than the request
	}
}

// follows reports whether this server still follows leader in a group, and whether a candidate
// waits for its vote there.
func (e *elections) follows(group uint32, leader string) (follows, asked bool) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	l := e.leads[group]
	return l != nil && l.leader == leader, l != nil && l.asked > 0
}

// setLeader records which server this one follows in a term, "" for none yet, and that it has heard
// from it. Each server's requests have a goroutine of their own, so what is older may come later: it
// changes nothing.
func (e *elections) setLeader(group uint32, term uint64, leader string) {
	e.mu.RLock()
	l := e.leads[group]
	known := l == nil || l.knows(term, leader)
	if l != nil && l.term <= term {
		l.heard.set(Now())
	}
	e.mu.RUnlock()
	if known {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.leadOf(group); !l.knows(term, leader) {
		l.term, l.leader, l.former = term, leader, cmp.Or(leader, l.former)
	}
}

// knows reports whether the record has a leader of a term, or something newer.
func (l *lead) knows(term uint64, leader string) bool {
	return term < l.term || term == l.term && (leader == "" || leader == l.leader)
}

// turns returns the groups that leader leads, as far as this server knows, and in which it
// is the turn of self, this server. rank is the number of the turn among the remaining
// voters.
func (e *elections) turns(leader, self string, rank int) (groups []uint32) {
	e.mu.RLock()
	defer e.mu.RUnlock()
	for id, l := range e.leads {
		if l.leader == leader && l.rank(id, self) == rank {
			groups = append(groups, id)
		}
	}
	return groups
}

// beginMissed returns false if Mux.missed already runs for a server. Otherwise the caller
// must call endMissed.
func (e *elections) beginMissed(server string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.missing[server] {
		return false
	}
	e.missing[server] = true
	return true
}

func (e *elections) endMissed(server string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.missing, server)
}

// missed is called when a stream from a server has broken. If the server's process has
// ended, this server stands for election in its groups, in turn with the other voters.
// missed returns after the last turn.
func (m *Mux) missed(server string) {
	if m.isClosed() || !m.elections.beginMissed(server) {
		return
	}
	defer m.elections.endMissed(server)
	node, _, _ := strings.Cut(server, "/")
	if m.elections.abstains.Load() || !m.pool.hasEnded(node) {
		return
	}
	for rank := range candidates {
		groups := m.open(m.elections.turns(server, m.identity.self, rank))
		if len(groups) > 0 {
			m.log.Info("the process of a leader has ended: this node stands for election", "peer", server, "groups", len(groups))
		}
		for _, t := range groups {
			go m.replace(server, t)
		}
		time.Sleep(standEvery)
	}
}

// replace stands for election in a group whose leader has ended. If another candidate has asked
// for this server's vote, it first waits until raft has answered: a second candidacy would
// depose the other server as soon as that has won.
func (m *Mux) replace(leader string, t *Transport) {
	for {
		switch follows, asked := m.elections.follows(t.group, leader); {
		case !follows:
			return
		case !asked:
			turn, over := context.WithTimeout(context.Background(), standEvery)
			defer over()
			t.stand(turn) // a group that is busy misses its turn
			return
		}
		time.Sleep(voteTick)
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
		c, err := d.dialOne(context.Background(), place{hostports[0], hostports[0]}, dialTimeout)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			hostports = hostports[1:]
			continue
		case err == nil:
			c.Close()
		case !errors.Is(err, syscall.ECONNRESET): // a port that closes resets the connections in its backlog
			return false
		}
		if tries++; tries == portCloses {
			return false
		}
		time.Sleep(portClosesIn)
	}
	return true
}
