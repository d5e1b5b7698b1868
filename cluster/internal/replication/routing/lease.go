package routing

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
)

// Lease is this node's lease, and the visible index that came with it.
type Lease struct {
	// until is when the lease ends, on the clock of task.BootTime.
	until atomic.Int64
	clock task.LateClock // what until is compared with
	// copyID identifies the directory copy, and rises with each pause. Claims compare it. It is 0 during a
	// pause.
	copyID atomic.Uint64
	// Held says whether the lease was valid a short time ago, which is good enough for QoS 0.
	Held atomic.Bool
	// Granted wakes goroutines that wait for a valid lease.
	Granted task.Signal
	// Applied wakes the lease stream when the applied index has to be reported; see Report.
	Applied     task.Signal
	reportDue   atomic.Bool
	visibleRose *task.Broadcast // wakes when the visible index has risen

	mu     lockorder.Mutex[Lease]
	boot   uint64 // boot of the process that has the lease; 0 for none
	holder *lease.Holder
	last   struct{ index, term uint64 } // the last entry applied
	reason string                       // why the last renewal failed
	paused bool
	pauses uint64
}

func newLease(d lease.Detection) *Lease {
	c := &Lease{holder: lease.NewHolder(d), Granted: task.NewSignal(), Applied: task.NewSignal(), visibleRose: task.NewBroadcast(), reason: "no lease requested yet"}
	c.updateCopyID()
	return c
}

// Expiry is when the lease ends.
func (c *Lease) Expiry() time.Duration { return time.Duration(c.until.Load()) }

// claim is the state of the lease before a read of the directory copy. If holds returns true
// after the read, the lease was valid all the time, and the copy was not set back meanwhile.
type claim struct {
	copy  uint64
	until time.Duration
}

func (c *Lease) claim() claim {
	number := c.copyID.Load() // load this before the expiry: see SetBack
	return claim{number, c.Expiry()}
}

func (c *Lease) holds(l claim) bool {
	return c.clock.Now() < l.until && l.copy != 0 && c.copyID.Load() == l.copy
}

// Pause(true) ends all claims, and no claim holds until Pause(false). The lease itself continues. So
// this node sends nothing that it matches to a shard while slots move from one shard to another.
func (c *Lease) Pause(paused bool) {
	c.mu.Lock()
	c.pauses += uint64(boolToInt(c.paused != paused))
	c.paused = paused
	c.updateCopyID()
	c.mu.Unlock()
	if !paused {
		c.Granted.Set()
	}
}

// IsPaused reports whether Pause was called with true last.
func (c *Lease) IsPaused() bool { return c.copyID.Load() == 0 }

// updateCopyID computes copyID. Called with mu held.
func (c *Lease) updateCopyID() {
	if c.paused {
		c.copyID.Store(0)
		return
	}
	c.copyID.Store(c.holder.Copy()<<32 | c.pauses&(1<<32-1))
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (c *Lease) IsValid() bool { return c.clock.Now() < c.Expiry() }

func (c *Lease) Why() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reason == "" { // the last answer was a grant
		return "it does not answer"
	}
	return c.reason
}

func (c *Lease) Fail(reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reason = reason
}

// Begin starts the lease of the process with the given boot, 0 for none. The lease of the
// former process ends, and late grants to it are ignored.
func (c *Lease) Begin(boot uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.boot = boot
	c.holder.Begin(task.BootTime())
	c.holder.Applied(c.last.index, c.last.term)
	c.until.Store(0)
	c.Held.Store(false)
}

// Resume is Begin for a process that keeps its clients beyond a fence. CloseClients goes on counting.
func (c *Lease) Resume(boot uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.boot = boot
	c.holder.Resume(task.BootTime())
	c.holder.Applied(c.last.index, c.last.term)
	c.until.Store(int64(c.holder.Expiry()))
	c.Held.Store(false)
}

// SetBack is called when this node's directory copy has been replaced by an older state. It
// ends the lease and all claims under it, so the node has to ask for a new one. Called with
// the group's lock held, so nobody can have read the new copy.
func (c *Lease) SetBack() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holder.SetBack(task.BootTime())
	c.holder.Applied(c.last.index, c.last.term)
	c.until.Store(int64(c.holder.Expiry()))
	c.Held.Store(false)
	c.updateCopyID() // last, so that a reader who sees the new copyID also sees that the lease has ended
}

// OfCopy returns the number of the directory copy that the lease is for.
func (c *Lease) OfCopy() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holder.Copy()
}

// recordApplied notes that this node's directory copy has applied an entry. Called with the group's
// lock held, so nobody can be waiting for the index yet.
func (c *Lease) recordApplied(index, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last.index, c.last.term = index, term
	c.holder.Applied(index, term)
}

// Told notes a visible index that the directory's leader of a term has sent.
func (c *Lease) Told(term, visible uint64) {
	c.mu.Lock()
	before := c.holder.Visible()
	after := c.holder.Told(term, visible)
	c.mu.Unlock()
	if after > before {
		c.visibleRose.Wake()
	}
}

// IsVisible reports whether the copies of all nodes with a lease have applied the entries up to
// index. If not, the channel is closed when the visible index rises.
func (c *Lease) IsVisible(index uint64) (visible bool, rises <-chan struct{}) {
	rises = c.visibleRose.Next()
	return c.Visible() >= index, rises
}

// ToldSettled notes an index up to which retained messages are settled: see lease.Table.Settled.
func (c *Lease) ToldSettled(term, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holder.ToldSettled(term, index)
}

// IsSettled reports whether all retained messages that some node has matched without a visible
// subscription have reached their targets.
func (c *Lease) IsSettled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holder.IsSettled()
}

// HasSettled reports whether the lease is valid, and all retained messages that some node has matched without the entries up
// to index have reached their targets.
func (c *Lease) HasSettled(index uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.IsValid() && c.holder.Settled() >= index
}

// Visible is the index up to which the copies of all nodes with a lease are current.
func (c *Lease) Visible() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holder.Visible()
}

// CloseClients reports whether the lease has been missing for so long that clients must be
// disconnected.
func (c *Lease) CloseClients() bool {
	c.Held.Store(c.IsValid())
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holder.CloseClients(task.BootTime())
}

// HasLacked is CloseClients with another limit.
func (c *Lease) HasLacked(limit time.Duration) bool {
	c.CloseClients()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holder.WithoutLease() >= limit
}

func (c *Lease) Grant(boot uint64, sentAt time.Duration) {
	c.mu.Lock()
	if boot != c.boot {
		c.mu.Unlock()
		return
	}
	c.holder.Granted(sentAt)
	c.until.Store(int64(c.holder.Expiry()))
	c.Held.Store(c.IsValid())
	c.reason = ""
	c.mu.Unlock()
	c.Granted.Set()
}

// IsDue reports whether Report was called since the last call of IsDue.
func (c *Lease) IsDue() bool { return c.reportDue.Swap(false) }

// Report makes the lease stream tell the directory's leader the applied index at once, and ask
// for a lease if there is none.
func (c *Lease) Report() {
	c.reportDue.Store(true)
	c.Applied.Set()
}
