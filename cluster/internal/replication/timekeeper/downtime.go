package timekeeper

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// maxUnconfirmedMs is how much of a downtime counts if only unsynchronised wall clocks show it. It is enough to
	// expire stale commands, and too little to empty a history.
	maxUnconfirmedMs = uint64(time.Hour / time.Millisecond)

	// NTPWait is how long a shard's leader waits for NTP to confirm a longer downtime. NTP needs seconds if its server is
	// up, and a node that starts waits a minute for leaders.
	NTPWait = 30 * time.Second
)

// evidence says what a measurement rests on.
type evidence int

const (
	none        evidence = iota
	unconfirmed          // a majority of wall clocks
	confirmed            // a boot-time clock, or a majority of wall clocks that were synchronised then and are now
)

// measurement is the time since an anchor.
type measurement struct {
	passedMs uint64
	evidence evidence
}

// measure returns the time since an anchor by the best evidence that the readings have.
func measure(anchor *shoalpb.Tick, now []*reading, voters int) measurement {
	if passed, ok := byUptime(anchor, now); ok {
		return measurement{passed, confirmed}
	}
	synchronised := slices.DeleteFunc(slices.Clone(now), func(r *reading) bool {
		return !r.Synchronised || !readingOf(anchor, r.Node).GetSynchronised()
	})
	if passed, ok := byWall(anchor, synchronised, voters); ok {
		return measurement{passed, confirmed}
	}
	if passed, ok := byWall(anchor, now, voters); ok {
		return measurement{passed, unconfirmed}
	}
	return measurement{}
}

// split returns how far a group's clock that shows clockMs moves forward, and the rest of the downtime, which does not count.
func (m measurement) split(anchor *shoalpb.Tick, clockMs uint64) (counted, rest uint64) {
	to := anchor.ClockMs + m.passedMs - min(m.passedMs, margin)
	downtime := to - min(to, clockMs)
	if counted = downtime; m.evidence != confirmed {
		counted = min(downtime, maxUnconfirmedMs)
	}
	return counted, downtime - counted
}

// wasSynchronised reports whether an anchor has the synchronised clocks of a majority.
func wasSynchronised(anchor *shoalpb.Tick, voters int) bool {
	count := 0
	for _, r := range anchor.Readings {
		if r.Synchronised {
			count++
		}
	}
	return count > voters/2
}

// askDowntime asks the other voters how much time has passed since the anchor. It waits a little for nodes that
// are about to start.
func (k *Keeper) askDowntime(parent context.Context, anchor *shoalpb.Tick) (survey, measurement) {
	ctx, cancel := context.WithTimeout(parent, peers.WallTimeout)
	defer cancel()
	for {
		now := k.ask(ctx)
		m := measure(anchor, now.readings, now.voters)
		if m.evidence != none || len(now.readings) == now.voters {
			return now, m
		}
		if task.Pause(ctx, peers.RetryDelay); ctx.Err() != nil {
			return now, m
		}
	}
}

// downtime measures the time since the anchor. If most of it would not count, and NTP can change that, it waits for NTP.
func (k *Keeper) downtime(ctx context.Context, state State) (survey, measurement) {
	now, m := k.askDowntime(ctx, state.Anchor)
	isDoubtful := func() bool {
		_, rest := m.split(state.Anchor, k.Replica.Clock().Now())
		return rest > 0
	}
	if k.NTPWait == 0 || !state.Timed || !isDoubtful() || !wasSynchronised(state.Anchor, now.voters) {
		return now, m
	}
	k.Replica.Log().Info("the wall clocks show a long downtime: waiting for NTP to confirm it", "downtime", seconds(m.passedMs), "limit", k.NTPWait)
	k.Clocks.AwaitingNTP.Add(1)
	defer k.Clocks.AwaitingNTP.Add(-1)
	for end := k.Clocks.Boot() + k.NTPWait; isDoubtful() && k.Clocks.Boot() < end && ctx.Err() == nil; {
		task.Pause(ctx, watchEvery)
		if later, again := k.askDowntime(ctx, state.Anchor); again.evidence != none { // clocks disagree while NTP corrects them
			now, m = later, again
		}
	}
	return now, m
}

// report tells the operator what has become of a downtime.
func (k *Keeper) report(anchor *shoalpb.Tick, voters int, e evidence, counted, rest uint64) {
	switch log := k.Replica.Log(); {
	case e == none:
		log.Warn("could not determine from the nodes' clocks how long all nodes were down, so the downtime does not count towards expiry: check the time (NTP) on all nodes")
	case rest > 0:
		log.Warn("the wall clocks show a long downtime, but were not synchronised both before and after it, so only one hour counts towards expiry: check the time (NTP) on all nodes",
			"downtime", seconds(counted+rest))
		k.Clocks.Unconfirmed.Store(&peers.Downtime{Length: seconds(counted + rest), Ended: k.Clocks.Boot(), HadNTP: wasSynchronised(anchor, voters)})
	case counted > maxUnconfirmedMs:
		log.Info("all nodes were down: the downtime counts towards the expiry of sessions and messages", "downtime", seconds(counted))
	}
}

func seconds(ms uint64) time.Duration { return time.Duration(ms/1000) * time.Second }
