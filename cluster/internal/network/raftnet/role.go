package raftnet

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// role is what the messages of a group show about this server: whether it follows a leader,
// is a candidate, or leads. This decides which heartbeats may take the fast path, and how
// long the report of a failed request may wait. mu guards all fields. They share one lock
// because each answered AppendEntries changes several of them.
type role struct {
	mu sync.Mutex
	// acceptedTerm is the term of the last request that raft's main loop has answered since this
	// server was last a candidate. candidacies counts how often it was one.
	acceptedTerm uint64
	candidacies  uint64
	// leads is set if this server was elected, and no other server since.
	leads bool
	// leaderlessSince is when this server first became a candidate since the group last had a
	// leader; 0 if it has not.
	leaderlessSince time.Duration
	// awaitedPeers has a channel for each peer that awaitPeer waits for. It is closed when the peer
	// answers a heartbeat, and when this server does not lead any more.
	awaitedPeers map[raft.ServerAddress]chan struct{}
}

// lastAcceptedTerm returns acceptedTerm, and the number of candidacies for recordFollower.
func (r *role) lastAcceptedTerm() (settled, candidacies uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acceptedTerm, r.candidacies
}

// recordFollower records that raft has accepted the term of an AppendEntries. candidacies is their
// number before raft received the request: a candidacy since then may have set a later term.
func (r *role) recordFollower(cmd, response any, candidacies uint64) {
	req, ok := cmd.(*raft.AppendEntriesRequest)
	resp, ok2 := response.(*raft.AppendEntriesResponse)
	if !ok || !ok2 || req.Term != resp.Term {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeAll()
	r.leads, r.leaderlessSince = false, 0
	if r.candidacies == candidacies {
		r.acceptedTerm = req.Term
	}
}

// recordLeader records that this server leads the group.
func (r *role) recordLeader() {
	r.mu.Lock()
	r.leads, r.leaderlessSince = true, 0
	r.mu.Unlock()
}

func (r *role) isLeader() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leads
}

// recordCandidate records that this server is a candidate. It returns how long the server has been
// without a leader.
func (r *role) recordCandidate() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leads, r.acceptedTerm = false, 0
	r.candidacies++
	r.wakeAll()
	if r.leaderlessSince == 0 {
		r.leaderlessSince = Now()
	}
	return Now() - r.leaderlessSince
}

// After each failure raft waits twice as long before it sends entries to a follower again,
// up to 10 s, even if the follower has come back meanwhile. During that time a restarted
// replica does not count, and the group stops if another one fails. So Transport reports
// the failure of a request with entries only when a new attempt makes sense: when the peer
// next answers a heartbeat. Raft sends heartbeats separately, and pauses between them for
// at most half a heartbeat timeout.

// awaitPeer blocks until a peer answers again, this server has lost its leadership, maxFailureDelay has
// passed, or ctx is done. The wait is limited because raft does not notice a change of
// configuration meanwhile. woken is false after the timeout, or if ctx is done.
func (r *role) awaitPeer(ctx context.Context, to raft.ServerAddress) (woken bool) {
	r.mu.Lock()
	wake := r.awaitedPeers[to]
	if wake == nil {
		wake = make(chan struct{})
		r.awaitedPeers[to] = wake
	}
	r.mu.Unlock()
	timer := time.NewTimer(maxFailureDelay)
	defer timer.Stop()
	select {
	case <-wake:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// wake ends awaitPeer for a peer that has answered.
func (r *role) wake(to raft.ServerAddress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wake := r.awaitedPeers[to]; wake != nil {
		close(wake)
		delete(r.awaitedPeers, to)
	}
}

// wakeAll ends awaitPeer for all peers, because this server does not lead any more. mu is held.
func (r *role) wakeAll() {
	for to, wake := range r.awaitedPeers {
		close(wake)
		delete(r.awaitedPeers, to)
	}
}
