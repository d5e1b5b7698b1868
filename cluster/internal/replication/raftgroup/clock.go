package raftgroup

import (
	"sync"
	"time"
)

// clockDrift slows down a follower's estimate of the shard's clock, by 1/clockDrift of the
// time since the last entry. That is more than the drift of any usable oscillator, so the
// estimate follows the clocks of leaders. It is also small enough that a follower which hears
// only old entries keeps a good estimate.
const clockDrift = 5000 // 1 / 5000, 200 ppm

// Clock is one replica's estimate of its shard's clock, measured with this node's boot-time
// clock. The clock in an entry was right when the leader made the entry. Adding the time since
// this replica applied it gives an estimate that is a little low, never high except for drift.
// So the highest estimate from the entries of one leader is the best. While this node leads the shard, the estimate is the
// clock.
type Clock struct {
	// Wall is the wall clock that entries carry. Change it only before the replica is opened.
	Wall func() time.Time
	// boot is this node's boot-time clock.
	boot func() time.Duration
	// lastIndexAtOpen is the last index of the log when the replica was opened. Entries up to it do not
	// tell how much time has passed since they were written.
	lastIndexAtOpen uint64

	mu sync.Mutex
	// at was the shard's clock when the boot-time clock read notedAt. known is set if there is an
	// estimate. For live, see IsLive.
	at, notedAt time.Duration
	known, live bool
	// term is the term of the leader whose clock the estimate follows.
	term uint64
}

// NewClock returns a clock without an estimate; boot is the boot-time clock.
func NewClock(boot func() time.Duration) *Clock { return &Clock{Wall: time.Now, boot: boot} }

// Now is the shard's clock in milliseconds, 0 if there is no estimate.
func (c *Clock) Now() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.known {
		return 0
	}
	return Milliseconds(c.at + c.boot() - c.notedAt)
}

// Milliseconds converts d to milliseconds.
func Milliseconds(d time.Duration) uint64 { return uint64(d / time.Millisecond) }

// Heard updates a follower's estimate after the entry at index has set the shard's clock.
func (c *Clock) Heard(index, clockMs uint64) {
	now := c.boot()
	c.mu.Lock()
	defer c.mu.Unlock()
	at := time.Duration(clockMs) * time.Millisecond
	if c.known {
		since := now - c.notedAt
		at = max(at, c.at+since-since/clockDrift)
	}
	c.at, c.notedAt, c.known = at, now, true
	c.live = c.live || index > c.lastIndexAtOpen
}

// Follow is called with the term of an entry, and the clock after it. The first entry of a leader replaces the
// estimate. The leader's clock may be behind this replica's estimate. If the replica later
// continued with its own estimate, the intervals that the leader has started would end early.
func (c *Clock) Follow(term, clockMs uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		c.term, c.at, c.notedAt, c.known = term, time.Duration(clockMs)*time.Millisecond, c.boot(), true
	}
}

// Raise moves the estimate forward to clockMs, never back.
func (c *Clock) Raise(clockMs uint64) {
	now := c.boot()
	c.mu.Lock()
	defer c.mu.Unlock()
	at := time.Duration(clockMs) * time.Millisecond
	if c.known {
		at = max(at, c.at+now-c.notedAt)
	}
	c.at, c.notedAt, c.known = at, now, true
}

// IsLive reports whether this replica has applied an entry that was new to it, or SetLive was
// called. A replica that has only read its disk does not know how long all nodes were down.
func (c *Clock) IsLive() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.live
}

// SetLive notes that the estimate includes the time during which all nodes were down.
func (c *Clock) SetLive() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live = true
}
