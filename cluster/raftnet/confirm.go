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

// confirmations is what the answers of peers prove to a leader: that it still leads, and up
// to which index their logs agree with its own. For each peer it remembers when the latest
// answered request was sent. mu guards all fields but closed. Confirm may start a goroutine,
// but never a second one at the same time: see nudge.
type confirmations struct {
	closed <-chan struct{} // closed with the Transport
	// Matched wakes when more of a peer's log is known to agree with this server's.
	Matched task.Signal

	mu    sync.Mutex
	peers map[raft.ServerAddress]answered
	// latest is the highest term seen in an answer.
	latest uint64
	// changed is closed at the next change; nil while nothing waits for it.
	changed chan struct{}
	// nudging: a goroutine is calling nudge's function. again: it must call it once more
	// afterwards.
	nudging, again bool
	// waiting counts the calls of Confirm that wait for answers. want is closed while there are
	// any, and otherwise open, or nil if nobody has asked for it.
	waiting int
	want    chan struct{}
	// logs say up to which index peers' logs are known to agree with this server's.
	logs map[raft.ServerAddress]matched
}

// answered has the highest term in which a peer has answered a request of the same term,
// and the time when the latest such request was sent.
type answered struct {
	term uint64
	sent time.Duration
}

// record records an answer: its term, the request's term (asked), and when the request was
// sent.
func (c *confirmations) record(peer raft.ServerAddress, asked, term uint64, sent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latest = max(c.latest, term)
	if term == asked {
		old := c.peers[peer]
		if asked < old.term || asked == old.term && sent <= old.sent {
			return
		}
		if c.peers == nil {
			c.peers = make(map[raft.ServerAddress]answered)
		}
		c.peers[peer] = answered{asked, sent}
	}
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// confirmed returns the latest time, on the clock of Now, for which a quorum of voters has
// answered, in term, AppendEntries that this server sent at that time or later; 0 if there
// is none. This server, if it is a voter, counts as answering at once. The answers prove
// that no leader of a later term had been elected at that time. The caller must know that
// this server leads in term, and hold mu.
func (c *confirmations) confirmed(term uint64, voters []raft.ServerAddress, self raft.ServerAddress) time.Duration {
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
		confirmed, latest := c.confirmed(term, voters, self), c.latest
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
			c.wait(1)
			defer c.wait(-1)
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

// wanted returns a channel that is closed while somebody waits for the answers to heartbeats.
func (c *confirmations) wanted() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.want == nil {
		c.want = make(chan struct{})
	}
	return c.want
}

// isWanted reports whether somebody waits for the answers to heartbeats.
func (c *confirmations) isWanted() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waiting > 0
}

// wait adds n to the number of those who wait for the answers to heartbeats.
func (c *confirmations) wait(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.want == nil {
		c.want = make(chan struct{})
	}
	switch c.waiting += n; c.waiting {
	case 0:
		c.want = nil
	case n: // the first
		close(c.want)
	}
}

// nudge makes sure that f is called soon: by a new goroutine, or by the running one after
// its present call.
func (c *confirmations) nudge(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.again = true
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
	c.nudging, c.again = c.again, false
	return c.nudging
}

// matched is the index up to which a peer's log agreed with this server's. The peer has
// answered an AppendEntries that this server sent as leader of term.
type matched struct {
	term, index uint64
	// since is when Unmatch was called. Answers to requests that were sent before say
	// nothing about the log that the peer has now.
	since time.Duration
}

// match records a successful answer of term to entries up to index that were sent at sent.
func (c *confirmations) match(peer raft.ServerAddress, term, index uint64, sent time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.logs[peer]
	if term < old.term || term == old.term && index <= old.index || sent < old.since {
		return
	}
	if c.logs == nil {
		c.logs = make(map[raft.ServerAddress]matched)
	}
	c.logs[peer] = matched{term, index, old.since}
	c.Matched.Set()
}

// Progress returns what raft keeps to itself about a peer, for this server as leader of
// term. index is up to where the peer's log is known to agree with this server's, 0 if
// unknown. silent is how long ago the last request was sent that the peer has answered in
// this term; the longest duration if there is none.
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
		c.logs = make(map[raft.ServerAddress]matched)
	}
	c.logs[peer] = matched{since: Now()}
}
