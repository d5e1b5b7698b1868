package timekeeper

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// watchEvery is how often a leader compares its own clocks with the anchor.
	watchEvery = time.Second

	// askEvery is how often it compares those of the other voters. While something depends on the time it
	// then also replaces the anchor: if a downtime does not count, the group's clock loses this much more.
	askEvery = time.Minute
)

// State is what a group has stored about time.
type State struct {
	ClockMs uint64
	// Anchor is nil if there is none. It is read-only.
	Anchor *shoalpb.Tick
	// Timed: something in the group will expire. Off: the group takes no anchor now.
	Timed, Off bool
}

// Keeper keeps the anchor of a group for one leadership. Call Begin, and then Run.
type Keeper struct {
	Replica *raftgroup.Replica
	Clocks  *peers.Clocks
	// State returns the group's state now.
	State func() State
	// NTPWait is how long Begin may wait for NTP.
	NTPWait time.Duration

	// found is the anchor that Begin has found. The one that Begin writes may lack readings.
	found *shoalpb.Tick
	// warned: the log says that the wall clocks differ.
	warned bool
}

// survey has the clocks of the voters that have answered, this node's first.
type survey struct {
	clockMs  uint64 // the group's, before the others were read
	readings []*reading
	voters   int
	took     time.Duration
}

// Begin makes this replica's estimate the group's clock, and adds the time during which the group had no leader.
// All entries of former leaders have been applied. It has to return before the group serves anybody: a later
// step would end the sessions and messages that have come meanwhile.
func (k *Keeper) Begin(ctx context.Context) {
	clock, state := k.Replica.Clock(), k.State()
	clock.Raise(state.ClockMs)
	k.found = state.Anchor
	now := k.own()
	if state.Anchor == nil || k.fits(state.Anchor, now) {
		clock.SetLive()
		return
	}
	var m measurement
	if passed, ok := byUptime(state.Anchor, now.readings); ok {
		m = measurement{passed, confirmed}
	}
	wasDown := m.evidence == none && !clock.IsLive()
	if wasDown {
		now, m = k.downtime(ctx, state)
	}
	if ctx.Err() != nil {
		return
	}
	before := clock.Now()
	counted, rest := m.split(state.Anchor, before)
	// The survey keeps its distance to the clock. With the present time, its readings would seem younger than they are.
	now.clockMs += counted
	clock.Raise(before + counted)
	clock.SetLive()
	if wasDown && (state.Timed || m.evidence == none) {
		k.report(state.Anchor, now.voters, m.evidence, counted, rest)
	}
	// Proposals keep their order, so nothing of this leader is committed before it.
	k.Replica.Propose(ctx, k.anchor(state.Anchor, now), func(raftgroup.Result, error) {})
}

// Run replaces the anchor when it is out of date, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var next time.Duration // when the other voters are asked, on the boot-time clock
	retry := watchEvery
	task.Every(ctx, watchEvery, func() {
		state := k.State()
		if state.Off || k.Clocks.Boot() < next && k.fits(state.Anchor, k.own()) {
			return
		}
		wait := askEvery
		if k.refresh(ctx, state) {
			retry = watchEvery
		} else { // other nodes may be about to start
			wait, retry = retry, min(2*retry, askEvery)
		}
		next = k.Clocks.Boot() + wait
	})
}

// refresh reads the clocks of all voters, and commits an anchor if the group needs one. It reports whether all
// voters have answered and most agree.
func (k *Keeper) refresh(ctx context.Context, state State) (complete bool) {
	asking, cancel := context.WithTimeout(ctx, peers.WallTimeout)
	now := k.ask(asking)
	cancel()
	p := k.anchor(state.Anchor, now)
	agreed := p.Tick.WallMs != never
	if !agreed && len(now.readings) == now.voters && !k.warned {
		k.warned = true
		k.Replica.Log().Warn("this node's wall clock differs from those of most replicas: check the time (NTP) on all nodes")
	}
	if state.Timed || !k.fits(state.Anchor, now) || agreed && state.Anchor.WallMs == never {
		if _, err := k.Replica.Commit(ctx, p); err != nil {
			return false
		}
	}
	return agreed && len(now.readings) == now.voters
}

// own returns a survey with this node's clocks alone.
func (k *Keeper) own() survey {
	voters, _ := k.Replica.VoterNodes()
	return survey{clockMs: k.Replica.Clock().Now(), readings: []*reading{k.Clocks.Own()}, voters: max(len(voters), 1)}
}

// ask returns a survey of all voters.
func (k *Keeper) ask(ctx context.Context) survey {
	now, began := k.own(), k.Clocks.Boot()
	voters, _ := k.Replica.VoterNodes()
	others := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(voters))), func(node string) bool { return node == now.readings[0].Node })
	now.voters = len(others) + 1
	now.readings = append(now.readings, k.Clocks.Ask(ctx, others)...)
	now.took = k.Clocks.Boot() - began
	return now
}

// fits reports whether the anchor predicts a survey.
func (k *Keeper) fits(anchor *shoalpb.Tick, now survey) bool {
	return !slices.ContainsFunc(now.readings, func(r *reading) bool {
		isNewlySynchronised := r.Synchronised && !readingOf(anchor, r.Node).GetSynchronised()
		return isNewlySynchronised || !fits(anchor, now.clockMs, r)
	})
}

// anchor returns the proposal that replaces the last anchor by a survey.
func (k *Keeper) anchor(last *shoalpb.Tick, now survey) *shoalpb.Proposal {
	for _, r := range now.readings {
		if readingOf(last, r.Node) != nil {
			noteSetBack(last, now.clockMs, r)
		} else {
			noteSetBack(k.found, now.clockMs, r)
		}
	}
	wall := agreedWall(now.readings, now.voters, now.took.Milliseconds())
	readings := now.readings
	if len(readings) <= now.voters/2 {
		readings = slices.Concat(readings, predictMissing(last, now.clockMs, readings))
	}
	return &shoalpb.Proposal{Tick: &shoalpb.Tick{WallMs: wall, ClockMs: now.clockMs, Readings: readings}}
}
