package outbound

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	"github.com/shoalmq/shoal/cluster/task"
)

// backlog has the commands for one group that are in no batch yet. Control commands (sessions, acks,
// routes) go before publishes, and links with waiting publishes take turns. Safe for concurrent use:
// connections add commands, and the source's goroutine takes them.
type backlog struct {
	// Immutable.
	group uint32
	slots *slotTable
	cycle *batching.Cycle
	wake  task.Signal // set when commands wait that are not lazy

	// interval is the time between the group's beats as its leader last said, or 0. The source sets it.
	interval atomic.Int64

	// mu guards the rest, and the CommandQueues of this group.
	mu      lockorder.Mutex[backlog]
	control []*Command
	queues  []*CommandQueue // links with waiting publishes, in turn; none is empty
	waiting int             // commands in control and queues
	taken   int             // commands in batches that are not answered
	closed  bool            // the source has ended; further commands fail
	paused  bool            // control commands wait, because slots move between shards
	haste   Haste           // the most urgent among the waiting commands
	inRound bool            // some belong to the round of a crowd, which does not wait for a beat
	// lazyTimer calls hurry after lazyTime. It is nil before the first lazy command, and runs while all
	// waiting commands are lazy.
	lazyTimer *time.Timer
}

// CommandQueue has one link's waiting publishes to one group. The lock of the group's backlog
// guards it.
type CommandQueue struct {
	list   []*Command
	listed bool // it is in backlog.queues
	// lastQueued is when the last publish was queued, since clockStart; 0 before the first.
	lastQueued time.Duration
	wasPaced   atomic.Bool // that publish
	isVoid     atomic.Bool // see Void
	// failed: a publish has timed out, so no later one may be sent. The client sends all of them
	// again, in order, on its next connection.
	failed bool
}

// WasPaced reports whether the last publish could wait for a beat. Safe for concurrent use.
func (q *CommandQueue) WasPaced() bool { return q.wasPaced.Load() }

// clockStart is the zero point of times that are stored as durations.
var clockStart = time.Now()

// accepts reports whether a control command belongs to this group. It does not if its slot has moved.
func (b *backlog) accepts(c *Command) bool {
	return b.group == 0 || c.Slot == 0 || b.slots.shardOf(c.Slot-1) == b.group
}

// enqueueControl queues a session command or an ack. Control commands leave in the order of the calls,
// whatever their Haste. It returns false if another group has the session.
func (b *backlog) enqueueControl(c *Command) bool {
	c.Queued = time.Now()
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		go c.finish(nil, session.ErrNotOwner) // the caller may hold a lock
		return true
	}
	if !b.accepts(c) {
		b.mu.Unlock()
		return false
	}
	b.control = append(b.control, c)
	b.addWaiting(1, c.Haste)
	lazy := b.haste == Lazy
	switch {
	case !lazy || b.waiting > 1: // the timer is running, or not needed
	case b.lazyTimer == nil:
		b.lazyTimer = time.AfterFunc(lazyTime, b.hurry)
	default:
		b.lazyTimer.Reset(lazyTime)
	}
	b.mu.Unlock()
	if !lazy {
		b.wake.Set()
	}
	return true
}

// addWaiting counts n more waiting commands with this haste. Called with mu held.
func (b *backlog) addWaiting(n int, haste Haste) {
	if b.waiting > 0 {
		haste = min(haste, b.haste)
	}
	b.waiting += n
	b.haste = haste
}

// hurry makes the waiting commands leave now.
func (b *backlog) hurry() {
	b.mu.Lock()
	b.haste = Now
	if len(b.control) > 0 {
		b.control[0].Haste = Now // the group must not wait either
	}
	b.mu.Unlock()
	b.wake.Set()
}

// join makes lazy commands leave when the round of t begins. Outside a crowd, those for a shard are paced.
func (b *backlog) join(t *batching.Ticket, step batching.Step) {
	b.cycle.Join(t, step, func(crowded bool) {
		b.mu.Lock()
		b.haste = min(b.haste, Joined)
		if len(b.control) > 0 && b.group > 0 {
			b.inRound = b.inRound || crowded
			b.control[0].paced = b.control[0].paced || !crowded
		}
		b.mu.Unlock()
		b.wake.Set()
	})
}

// enqueueControls is enqueueControl for several commands, which stay together. If they are lazy, the caller
// must join a round.
func (b *backlog) enqueueControls(list []Command) {
	now := time.Now()
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		go func() { // the caller may hold a lock
			for i := range list {
				list[i].finish(nil, session.ErrNotOwner)
			}
		}()
		return
	}
	b.control = slices.Grow(b.control, len(list))
	for i := range list {
		list[i].Queued = now
		b.control = append(b.control, &list[i])
	}
	b.addWaiting(len(list), list[0].Haste)
	lazy := b.haste == Lazy
	b.mu.Unlock()
	if !lazy {
		b.wake.Set()
	}
}

// enqueue queues a publish of the link that q belongs to. A publish is paced if its client is in no hurry,
// because a fleet of such clients would cause one commit for each message.
func (b *backlog) enqueue(q *CommandQueue, c *Command) {
	c.Queued, c.queue = time.Now(), q
	now := c.Queued.Sub(clockStart)
	b.mu.Lock()
	if b.closed || q.failed {
		err := session.ErrUnavailable
		if b.closed {
			err = session.ErrNotOwner
		}
		b.mu.Unlock()
		go c.finish(nil, err) // the caller may hold a lock
		return
	}
	isAwaited := len(b.queues) > 0 // the source was woken for these, and will come back to them
	q.list = append(q.list, c)
	if !q.listed {
		q.listed = true
		b.queues = append(b.queues, q)
	}
	sinceLast := now - q.lastQueued
	if q.lastQueued == 0 {
		sinceLast = math.MaxInt64
	}
	if batching.MayWait(sinceLast, c.Rest, time.Duration(b.interval.Load())) {
		c.Paced()
	}
	if c.paced != q.wasPaced.Load() {
		q.wasPaced.Store(c.paced)
	}
	q.lastQueued = now
	b.addWaiting(1, c.Haste)
	wake := !isAwaited || c.Haste == Now
	b.mu.Unlock()
	if wake {
		b.wake.Set()
	}
}

// cancel removes and fails a control command that has no number yet. It returns false if the command has
// one.
func (b *backlog) cancel(c *Command) bool {
	b.mu.Lock()
	i := slices.Index(b.control, c)
	if i >= 0 {
		b.control = slices.Delete(b.control, i, i+1)
		b.waiting--
	}
	b.mu.Unlock()
	if i < 0 {
		return false
	}
	c.finish(nil, session.ErrUnavailable)
	return true
}

// take removes up to a batch of commands: control commands first, then one publish of each
// link in turn. It takes nothing while all of them are lazy.
func (b *backlog) take() []*Command {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == 0 || b.haste == Lazy {
		return nil
	}
	out := make([]*Command, 0, min(b.waiting, batchCommands))
	size, count := 0, 0
	fits := func(c *Command) bool {
		more := c.size()
		if len(out) > 0 && (count+c.count() > batchCommands || size+more > batchBytes) {
			return false
		}
		size, count = size+more, count+c.count()
		return true
	}
	for !b.paused && len(b.control) > 0 && fits(b.control[0]) {
		out = append(out, b.control[0])
		b.control[0] = nil
		b.control = b.control[1:]
	}
	for len(b.queues) > 0 {
		q := b.queues[0]
		c := q.list[0]
		if !fits(c) {
			break
		}
		out = append(out, c)
		q.list[0] = nil
		q.list = q.list[1:]
		b.queues[0] = nil
		b.queues = b.queues[1:]
		if len(q.list) > 0 {
			b.queues = append(b.queues, q)
		} else {
			q.listed = false
		}
	}
	b.waiting -= len(out)
	b.taken += len(out)
	b.inRound = b.inRound && len(b.control) > 0
	if b.lazyTimer != nil {
		b.lazyTimer.Stop()
	}
	return out
}

// takeExpired removes the Owned control commands that were queued before limit, and all publishes of each
// link whose first one was.
func (b *backlog) takeExpired(limit time.Time) (old []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queues = slices.DeleteFunc(b.queues, func(q *CommandQueue) bool {
		if !q.list[0].Queued.Before(limit) {
			return false
		}
		// No client repeats publishes that are not Owned, so their queue stays usable.
		q.failed = q.list[0].Owned
		old = append(old, q.list...)
		q.list, q.listed = nil, false
		return true
	})
	kept := b.control[:0]
	for _, c := range b.control {
		if c.Owned && c.Queued.Before(limit) {
			old = append(old, c)
		} else {
			kept = append(kept, c)
		}
	}
	b.control = kept
	b.waiting -= len(old)
	return old
}

// close removes all commands. Commands that are added later fail.
func (b *backlog) close() (left []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	left = b.control
	for _, q := range b.queues {
		left = append(left, q.list...)
		q.list, q.listed = nil, false
	}
	b.control, b.queues, b.waiting = nil, nil, 0
	return left
}

// countAnswered records that n commands from take are answered.
func (b *backlog) countAnswered(n int) {
	b.mu.Lock()
	b.taken -= n
	b.mu.Unlock()
}

// isSettled reports whether the group has answered every command.
func (b *backlog) isSettled() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting+b.taken == 0
}

// size returns how many commands wait.
func (b *backlog) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting
}

// has reports whether a waiting command is at least as urgent as haste.
func (b *backlog) has(haste Haste) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting > 0 && b.haste <= haste
}

// awaitsBeat reports whether commands wait, and may stay until the group's next beat.
func (b *backlog) awaitsBeat() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting > 0 && b.haste == Joined && !b.inRound
}

// wait blocks until a command waits that is not lazy. It returns false if ctx ends first.
func (b *backlog) wait(ctx context.Context) bool {
	for !b.has(Joined) {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (b *backlog) pause() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paused = true
}

func (b *backlog) isPaused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.paused
}

// hasPaused reports whether no batch is unanswered and no publish waits.
func (b *backlog) hasPaused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.taken == 0 && len(b.queues) == 0
}

// takeMoved removes the waiting session commands whose slots another shard has now.
func (b *backlog) takeMoved() (others []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.control = slices.DeleteFunc(b.control, func(c *Command) bool {
		if b.accepts(c) {
			return false
		}
		others = append(others, c)
		return true
	})
	b.waiting -= len(others)
	return others
}

// putFirst puts commands from another backlog at the front. They are older than those that the same clients
// have added here.
func (b *backlog) putFirst(list []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.control = slices.Concat(list, b.control)
	b.addWaiting(len(list), Now)
}

func (b *backlog) resume() {
	b.mu.Lock()
	b.paused = false
	b.mu.Unlock()
	b.wake.Set()
}
