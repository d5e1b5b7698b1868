package outbound

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/task"
)

// backlog has the commands of this process to one group that are in no batch yet. Control
// commands (sessions, acks) go before publishes. Links with waiting publishes take turns.
// Safe for concurrent use: connections add commands, and the source's goroutine takes them.
type backlog struct {
	cycle   *round.Cycle
	mu      lockorder.Mutex[backlog]
	control []*Command
	queues  []*CommandQueue // links with waiting publishes, in turn; none is empty
	waiting int             // commands in control and queues
	taken   int             // in batches, but not answered
	closed  bool            // the source has ended; further commands fail
	// paused: control commands wait, because slots move from shard to shard.
	paused bool
	// accepts reports whether a control command is for this group; nil for the directory.
	accepts func(*Command) bool
	// haste is that of the waiting command that has the most.
	haste Haste
	// patience calls Hurry when lazyTime has passed. It is nil before the first lazy command, and
	// runs while all waiting commands are lazy.
	patience *time.Timer
	wake     task.Signal // set when commands wait that are not lazy
}

// CommandQueue has one link's waiting publishes to one group. The lock of the group's backlog
// guards it.
type CommandQueue struct {
	list   []*Command
	queued bool // in backlog.queues
	// last is when the last publish was queued, since started; 0 before the first.
	last time.Duration
	// dead: a publish has failed, so no later one may be sent. The publisher sends all of them
	// again, in order, on its next connection.
	dead bool
}

var started = time.Now()

// EnqueueControl queues a session command or an ack. Whatever their haste is, control commands
// leave in the order of the calls. It returns false if another group has the session.
func (b *backlog) EnqueueControl(c *Command) bool {
	c.Queued = time.Now()
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		go c.finish(nil, session.ErrNotOwner) // the caller may hold a lock
		return true
	}
	if b.accepts != nil && !b.accepts(c) {
		b.mu.Unlock()
		return false
	}
	b.control = append(b.control, c)
	b.count(1, c.Haste)
	lazy := b.haste == Lazy
	switch {
	case !lazy || b.waiting > 1: // patience is running, or not needed
	case b.patience == nil:
		b.patience = time.AfterFunc(lazyTime, b.Hurry)
	default:
		b.patience.Reset(lazyTime)
	}
	b.mu.Unlock()
	if !lazy {
		b.wake.Set()
	}
	return true
}

// count counts n more waiting commands. Called with mu held.
func (b *backlog) count(n int, haste Haste) {
	if b.waiting > 0 {
		haste = min(haste, b.haste)
	}
	b.waiting += n
	b.haste = haste
}

// Hurry makes the waiting commands leave now.
func (b *backlog) Hurry() {
	b.mu.Lock()
	b.haste = Now
	if len(b.control) > 0 {
		b.control[0].Haste = Now // the group must not wait either
	}
	b.mu.Unlock()
	b.wake.Set()
}

// join makes commands that were queued as lazy ones leave when the round of t begins. haste is how
// they leave if they are not in a crowd.
func (b *backlog) join(t *round.Ticket, step round.Step, haste Haste) {
	b.cycle.Join(t, step, func(crowded bool) {
		if haste == Now && !crowded {
			b.Hurry()
			return
		}
		b.mu.Lock()
		b.haste = min(b.haste, Joined)
		b.mu.Unlock()
		b.wake.Set()
	})
}

// enqueueControls is EnqueueControl for several commands. They stay together. The caller has to
// join a round for lazy ones.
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
	b.count(len(list), list[0].Haste)
	lazy := b.haste == Lazy
	b.mu.Unlock()
	if !lazy {
		b.wake.Set()
	}
}

// Enqueue queues a publish of the link that q belongs to. One that follows a pause is Joined: its client does not
// publish as fast as it is answered, and a fleet of such clients would cause a commit for each message.
func (b *backlog) Enqueue(q *CommandQueue, c *Command) {
	c.Queued = time.Now()
	now := c.Queued.Sub(started)
	b.mu.Lock()
	if b.closed || q.dead {
		err := session.ErrUnavailable
		if b.closed {
			err = session.ErrNotOwner
		}
		b.mu.Unlock()
		go c.finish(nil, err) // the caller may hold a lock
		return
	}
	q.list = append(q.list, c)
	if !q.queued {
		q.queued = true
		b.queues = append(b.queues, q)
	}
	if q.last != 0 && now-q.last >= quietTime {
		c.Haste, c.brief = Joined, true
	}
	q.last = now
	b.count(1, c.Haste)
	b.mu.Unlock()
	b.wake.Set()
}

// Cancel removes a control command that has no number yet. It returns false if the command has
// one.
func (b *backlog) Cancel(c *Command) bool {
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
		if len(out) > 0 && (count+c.count() > batchCommands || size+c.size() > batchBytes) {
			return false
		}
		size, count = size+c.size(), count+c.count()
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
			q.queued = false
		}
	}
	b.waiting -= len(out)
	b.taken += len(out)
	if b.patience != nil {
		b.patience.Stop()
	}
	return out
}

// takeOld removes commands of links that were queued before limit. Commands without an owner
// are never removed.
func (b *backlog) takeOld(limit time.Time) (old []*Command) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queues = slices.DeleteFunc(b.queues, func(q *CommandQueue) bool {
		if !q.list[0].Queued.Before(limit) {
			return false
		}
		// Publishes without an owner have no publisher that would send the failed ones
		// again. So their queue continues.
		q.dead = q.list[0].Owned
		old = append(old, q.list...)
		q.list, q.queued = nil, false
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
		q.list, q.queued = nil, false
	}
	b.control, b.queues, b.waiting = nil, nil, 0
	return left
}

// settle counts n commands as answered that take has returned.
func (b *backlog) settle(n int) {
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

// has reports whether a command waits that has at least this haste.
func (b *backlog) has(haste Haste) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waiting > 0 && b.haste <= haste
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
