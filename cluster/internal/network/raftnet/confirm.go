package raftnet

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/task"
)

// Now returns the time of Confirm: the time since boot, including suspended time.
func Now() time.Duration { return task.BootTime() }

// ErrLaterTerm is returned by Confirm when a peer has answered with a higher term. This
// server is not the leader any more.
var ErrLaterTerm = errors.New("a peer is in a later term")

// confirmations records what the answers of peers prove to a leader: that it still leads, and up to
// which index their logs agree with its own. For each peer it remembers when the latest answered
// request was sent. mu guards all fields but closed. Confirm may start a goroutine, but never a
// second one at the same time: see nudge.
type confirmations struct {
	closed <-chan struct{} // closed with the Transport
	// Matched wakes when more of a peer's log is known to agree with this server's.
	Matched task.Signal

	mu    sync.Mutex
	peers map[raft.ServerAddress]lastAnswer
	// highestTerm is the highest term seen in an answer.
	highestTerm uint64
	// changed is closed at the next change; nil while nothing waits for it.
	changed chan struct{}
	// nudging is set while a goroutine calls the function given to nudge. nudgePending makes the
	// goroutine call it once more.
	nudging, nudgePending bool
	// waiting counts the calls of Confirm that wait for answers. awaited is closed while there are
	// any. Otherwise it is open, or nil if nobody has asked for it.
	waiting int
	awaited chan struct{}
	// logs say up to which index peers' logs are known to agree with this server's.
	logs map[raft.ServerAddress]matchIndex
}

// lastAnswer has the highest term in which a peer has answered a request of the same term,
// and the time when the latest such request was sent.
type lastAnswer struct {
	term uint64
	sent time.Duration
}

// recordAnswer records an answer: its term, the request's term (asked), and when the request was
// sent.
func (c *confirmations) recordAnswer(peer raft.ServerAddress, asked, term uint64, sent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.highestTerm = max(c.highestTerm, term)
	if term == asked {
		old := c.peers[peer]
		if asked < old.term || asked == old.term && sent <= old.sent {
			return
		}
		if c.peers == nil {
			c.peers = make(map[raft.ServerAddress]lastAnswer)
		}
		c.peers[peer] = lastAnswer{asked, sent}
	}
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// confirmedAt returns the latest time, on the clock of Now, for which a quorum of voters has
// answered, in term, AppendEntries that this server sent at that time or later; 0 if there
// is none. This server, if it is a voter, counts as answering at once. The answers prove
// that no leader of a later term had been elected at that time. The caller must know that
// this server leads in term, and hold mu.
func (c *confirmations) confirmedAt(term uint64, voters []raft.ServerAddress, self raft.ServerAddress) time.Duration {
	if len(voters) == 0 {
		return 0
	}
	var room [8]time.Duration
	times := room[:0]
	for _, v := range voters {
		switch a := c.peers[v]; {
		case v == self:
			times = append(times, Now())
		case a.term == term:
			times = append(times, a.sent)
		default:
			times = append(times, 0)
		}
	}
	slices.Sort(times)
	quorum := len(times)/2 + 1
	return times[len(times)-quorum]
}

// Confirm waits until a quorum of voters has answered, in term, requests that were sent at asked or
// later. If it has not yet, nudge must make raft send heartbeats now, as raft.VerifyLeader does. It runs
// on a separate goroutine, never twice at the same time. Confirm fails with ErrLaterTerm, ErrClosed or
// ctx's error.
func (c *confirmations) Confirm(ctx context.Context, asked time.Duration, term uint64, voters []raft.ServerAddress, self raft.ServerAddress, nudge func()) error {
	nudged := false
	for {
		c.mu.Lock()
		confirmed, latest := c.confirmedAt(term, voters, self), c.highestTerm
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		changed := c.changed
		c.mu.Unlock()
		if confirmed >= asked {
			return nil
		}
		if latest > term {
			return fmt.Errorf("confirm leadership of term %d: %w (%d)", term, ErrLaterTerm, latest)
		}
		if !nudged {
			nudged = true
			c.addWaiters(1)
			defer c.addWaiters(-1)
			c.nudge(nudge)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("confirm leadership of term %d: %w", term, ctx.Err())
		case <-c.closed:
			return fmt.Errorf("confirm leadership of term %d: %w", term, ErrClosed)
		}
	}
}

// waitersChan returns a channel that is closed while somebody waits for the answers to heartbeats.
func (c *confirmations) waitersChan() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaited == nil {
		c.awaited = make(chan struct{})
	}
	return c.awaited
}

// hasWaiters reports whether somebody waits for the answers to heartbeats.
func (c *confirmations) hasWaiters() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting > 0
}

// addWaiters adds n to the number of callers that wait for the answers to heartbeats.
func (c *confirmations) addWaiters(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaited == nil {
		c.awaited = make(chan struct{})
	}
	switch c.waiting += n; c.waiting {
	case 0:
		c.awaited = nil
	case n: // the first
		close(c.awaited)
	}
}

// nudge makes sure that f is called soon: by a new goroutine, or by the running one after
// its present call.
func (c *confirmations) nudge(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nudgePending = true
	if c.nudging {
		return
	}
	c.nudging = true
	go func() {
		for c.nudgeAgain() {
			f()
		}
	}()
}

func (c *confirmations) nudgeAgain() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nudging, c.nudgePending = c.nudgePending, false
	return c.nudging
}

// matchIndex is the index up to which a peer's log agreed with this server's. The peer has
// answered an AppendEntries that this server sent as leader of term.
type matchIndex struct {
	term, index uint64
	// since is when Unmatch was called. Answers to requests that were sent before say
	// nothing about the log that the peer has now.
	since time.Duration
}

// recordMatch records that a peer has accepted entries up to index in term. sent is when the
// request was sent.
func (c *confirmations) recordMatch(peer raft.ServerAddress, term, index uint64, sent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.logs[peer]
	if term < old.term || term == old.term && index <= old.index || sent < old.since {
		return
	}
	if c.logs == nil {
		c.logs = make(map[raft.ServerAddress]matchIndex)
	}
	c.logs[peer] = matchIndex{term, index, old.since}
	c.Matched.Set()
}

// Progress returns a peer's replication progress, which raft does not export, for this server as
// leader of term. index is up to where the peer's log is known to agree with this server's, 0 if
// unknown. silent is how long ago the last request was sent that the peer has answered in this
// term; the longest duration if there is none.
func (c *confirmations) Progress(term uint64, peer raft.ServerAddress) (index uint64, silent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	silent = math.MaxInt64
	if a := c.peers[peer]; a.term == term {
		silent = Now() - a.sent
	}
	if m := c.logs[peer]; m.term == term {
		index = m.index
	}
	return index, silent
}

// hasLedAfter reports whether a peer has followed this server in a later term.
func (c *confirmations) hasLedAfter(term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.peers {
		if a.term > term {
			return true
		}
	}
	return false
}

// unmatch forgets up to where a peer's log agreed.
func (c *confirmations) unmatch(peer raft.ServerAddress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.logs == nil {
		c.logs = make(map[raft.ServerAddress]matchIndex)
	}
	c.logs[peer] = matchIndex{since: Now()}
}
