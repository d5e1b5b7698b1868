package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// A process may freeze repeatedly: it is paused or starved of processors, or its machine is
// suspended, and it runs in between. Raft sees it as alive. While it is frozen, so is every group
// that it leads. But it never loses its leaderships for good, because its own election timers fire
// first when it wakes up. Only the process itself can notice this: its ticks come late. If it was
// frozen for much of the last seconds, it counts as unsteady. It then hands its leaderships to
// steady nodes, and does not stand for election while another node may.
//
// A machine that is merely busy keeps its leaderships, and so does a cluster that is slow
// everywhere. Ticks that are late by less than freezeMin do not count, and an unsteady
// node says so by gossip, so it is given no leaderships. Each leadership therefore moves
// at most once per node, and stays where it is if all nodes are unsteady.

// freezeDetector watches the ticks of a process. It is owned by one goroutine.
type freezeDetector struct {
	last    time.Duration // the last tick, 0 before the first
	freezes []freeze      // within freezeWindow, in order
	until   time.Duration // the process counts as unsteady until then
}

// freeze is a pause of the process that ended at end.
type freeze struct{ end, length time.Duration }

// tick must be called every freezeCheckInterval with the boot-time clock. It reports whether the process
// is unsteady.
func (d *freezeDetector) tick(now time.Duration) bool {
	late := now - d.last - freezeCheckInterval
	if d.last != 0 && late > freezeMin {
		d.freezes = append(d.freezes, freeze{now, min(late, freezeMax)})
	}
	d.last = now
	var frozen time.Duration
	d.freezes = slices.DeleteFunc(d.freezes, func(f freeze) bool { return now-f.end >= freezeWindow })
	for _, f := range d.freezes {
		frozen += f.length
	}
	if frozen >= freezeLimit {
		d.until = now + leadershipCooldown
	}
	return now < d.until
}

// lateness remembers by how much the last ticks were late. Safe for concurrent use.
type lateness struct {
	mu   sync.Mutex
	due  time.Duration // when the next tick should come; 0 before the first
	last [32]freeze
	next int // the place in last for the next tick
}

// tick returns by how much it is late. The next one should come after interval.
func (l *lateness) tick(now, interval time.Duration) (late time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.due != 0 {
		late = max(now-l.due, 0)
	}
	l.due, l.last[l.next], l.next = now+interval, freeze{now, late}, (l.next+1)%len(l.last)
	return late
}

// within returns for how much of the last span ticks have been overdue.
func (l *lateness) within(now, span time.Duration) (late time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	overlap := func(f freeze) time.Duration { return max(min(f.length, f.end-(now-span)), 0) }
	for _, f := range l.last {
		late += overlap(f)
	}
	if l.due != 0 {
		late += overlap(freeze{now, now - l.due})
	}
	return late
}

// watchFreezes measures the ticks of this process until ctx ends.
func (n *Node) watchFreezes(ctx context.Context) {
	var d freezeDetector
	task.Every(ctx, freezeCheckInterval, func() {
		now := task.BootTime()
		n.observeLease(now, n.health.lateness.tick(now, task.Beat(freezeCheckInterval)))
		unsteady := d.tick(now)
		if n.health.unsteady.Swap(unsteady) != unsteady {
			if unsteady {
				n.log.Warn("this process freezes repeatedly, so it hands its leaderships to other nodes. "+
					"Check whether the machine or container is short of processors, or is being paused", "lost", freezeLimit, "within", freezeWindow)
			} else {
				n.log.Info("this process no longer freezes")
			}
			n.updateMeta()
		}
		n.mux.Abstain(unsteady && len(n.steadyNodes()) > 0)
		if unsteady {
			n.health.froze.Set()
		}
	})
}
