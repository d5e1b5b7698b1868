package leader

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/timekeeper"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A shard's leader keeps the shard's clock. Every entry carries the time. So the leader has to
// propose an entry only if a deadline passes and there is no other entry. Package timekeeper
// carries the clock over the time during which all nodes are down.

// beginClock sets the shard's clock. It has to return before the shard serves any request.
func (l *Lead) beginClock(ctx context.Context) {
	k := &timekeeper.Keeper{Replica: l.shard.replica.Replica, Clocks: l.shard.config.Clocks, State: func() (s timekeeper.State) {
		l.shard.replica.Read(func(m *Machine) {
			s = timekeeper.State{ClockMs: m.Clock(), Anchor: m.LastAnchor(), Timed: m.Timed()}
		})
		return s
	}, NTPWait: timekeeper.NTPWait}
	k.Begin(ctx)
	l.shard.tasks.Run(k.Run)
}

// runClock proposes a Tick when a deadline has passed.
func (l *Lead) runClock(ctx context.Context) {
	for ctx.Err() == nil {
		wait := deadlineCheck
		if at, ok := l.nextDeadline(); ok {
			left := at - min(at, l.shard.replica.Clock().Now())
			if left == 0 {
				if l.shard.commit(ctx, &shoalpb.Proposal{Tick: &shoalpb.Tick{}}) != nil {
					task.Pause(ctx, peers.RetryDelay)
				}
				continue
			}
			wait = time.Duration(min(left, uint64(wait.Milliseconds()))) * time.Millisecond
		}
		if look := l.shard.config.Clocks.Look; look > 0 {
			wait = min(wait, look)
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-l.deadlineMoved:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// deadlineCheck is the longest time between two checks of the next deadline: timers stop while the machine is
// suspended, and the shard's clock does not.
const deadlineCheck = time.Minute

// nextDeadline is the next time, on the shard's clock, at which something changes without a
// command.
func (l *Lead) nextDeadline() (at uint64, ok bool) {
	l.shard.replica.Read(func(m *Machine) { at, ok = m.NextDeadline() })
	return at, ok
}
