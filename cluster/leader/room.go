package leader

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/room"
	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Apply knows neither the disks of the replicas, nor the other shards on them, nor how well records compress. So the leader
// keeps an account for each of these disks. The leaders of all shards on a disk come to the same bill, and each proposes
// what its own shard has to pay.

// runRoom tells the shard how much room it has, and who pays.
func (l *Lead) runRoom(ctx context.Context) {
	var plan roomPlan
	var old diskPlan
	for l.shard.config.DiskSpace != nil && ctx.Err() == nil {
		changed, every, known := l.shard.view.Changed.Next(), budgetIdleInterval, false
		switch format := l.shard.view.Format(); {
		case format >= stream.FormatRoom:
			var again bool
			if known, again = l.updateRoom(ctx, &plan); again {
				continue
			} else if plan.isTight {
				every = budgetBusyInterval
			}
		case format >= stream.FormatLosses:
			known = l.updateDiskBudget(ctx, &old)
			l.updateHistoryBudget(ctx)
		}
		if known { // the first budget must not wait
			changed = nil
		}
		select {
		case <-changed:
		case <-l.diskBudgetLow:
		case <-task.NextBeat(every):
		case <-ctx.Done():
		}
	}
}

// updateRoom proposes a Room if one is due. known is false if no replica's disk is known. again says that the shard has paid,
// and may have to pay more.
func (l *Lead) updateRoom(ctx context.Context, plan *roomPlan) (known, again bool) {
	g := l.shard.replica
	x := roomFacts{group: g.ID(), own: Space(g)}
	maxAge := diskMaxAge
	if plan.limits != nil && !plan.isTight && onDisk(x.own) < plan.capacity/1024 {
		maxAge = diskIdleMaxAge
	}
	x.disks = l.disks.ofReplicas(ctx, x.group, maxAge)
	if maps.DeleteFunc(x.disks, func(_ string, d diskReport) bool { return d.Room == nil }); len(x.disks) == 0 {
		return false, false
	}
	// The first round must know all, to tell what was there before from what comes later.
	if plan.isTight = x.isTight(); plan.isTight || plan.limits == nil {
		x.others = l.others.of(ctx, x.otherGroups(), usageMaxAge)
	}
	g.Read(func(m *Machine) { x.usage = m.RoomUsage() })
	if x.own = Space(g); x.others != nil {
		x.holdings = l.holdings.get(true)
	}
	before := *plan
	want, outlook := plan.next(&x)
	if len(want.Evictions) > 0 { // what others have freed a moment ago must count
		*plan, x.others = before, l.others.of(ctx, x.otherGroups(), 0)
		want, outlook = plan.next(&x)
	}
	l.diskRoom.Store(outlook)
	pays := want.Purge || len(want.Evictions) > 0
	if !pays && !x.differs(want) || l.shard.commit(ctx, &shoalpb.Proposal{Room: want}) != nil { // the next round decides again
		return true, false
	}
	g.Read(func(m *Machine) {
		after := m.RoomUsage()
		again = pays && (after.Used < x.usage.Used || after.Heads < x.usage.Heads)
	})
	return true, again || pays && Space(g).Histories.GetUsed() < x.own.Histories.GetUsed()
}

// roomFacts is what a leader knows in one round.
type roomFacts struct {
	group uint32
	own   *shoalpb.ShardSpace
	usage shard.RoomUsage
	// disks are those of the shard's replicas.
	disks map[string]diskReport
	// holdings are the shard's own, and others those of the other shards on the disks. Both are nil while there is much room.
	holdings *holdings
	others   map[uint32]holdingsAnswer
}

// onDisk estimates what the queues and histories of a shard take.
func onDisk(s *shoalpb.ShardSpace) uint64 { return s.Heads + compressed(s) + compressed(s.Histories) }

// size returns what a shard takes according to the disks. A replica that is behind or away will grow to the size of the others.
func (x *roomFacts) size(group uint32) uint64 {
	if group == x.group {
		return onDisk(x.own)
	}
	var fresh, stale uint64
	isFresh := false
	for _, d := range x.disks {
		for _, s := range d.Shards {
			if s.Group == group && d.isStale {
				stale = max(stale, onDisk(s))
			} else if s.Group == group {
				fresh, isFresh = max(fresh, onDisk(s)), true
			}
		}
	}
	if isFresh {
		return fresh
	}
	return stale
}

// groupsOn returns the shards on a disk in ascending order.
func (x *roomFacts) groupsOn(d diskReport) []uint32 {
	groups := []uint32{x.group}
	for _, s := range d.Shards {
		groups = append(groups, s.Group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

func (x *roomFacts) otherGroups() (groups []uint32) {
	for _, d := range x.disks {
		groups = append(groups, x.groupsOn(d)...)
	}
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group uint32) bool { return group == x.group })
}

// isTight reports whether half of the room on some disk is taken.
func (x *roomFacts) isTight() bool {
	for _, d := range x.disks {
		var used uint64
		for _, group := range x.groupsOn(d) {
			used += x.size(group)
		}
		if used > d.GetRoom()/2 {
			return true
		}
	}
	return false
}

// diskAccount is the account of one disk. The holders of the leader's own shard begin at own.
type diskAccount struct {
	room.Account
	own int
	// epochs has an element for each shard that has answered.
	epochs map[uint32]uint64
}

// account returns that of a disk, without its limits.
func (x *roomFacts) account(d diskReport) *diskAccount {
	a := &diskAccount{epochs: map[uint32]uint64{}}
	for _, group := range x.groupsOn(d) {
		answer := x.others[group]
		if group == x.group {
			a.own, answer.holdings = len(a.Holders), x.holdings
		}
		// A shard that is silent for long will not pay, so the others have to.
		isLost := !answer.silentSince.IsZero() && time.Since(answer.silentSince) > maxRoomSilence
		if answer.holdings == nil || isLost {
			sum := room.Holder{Users: 1, Size: x.size(group)}
			if !isLost {
				sum.Spare = sum.Size
			}
			a.Holders = append(a.Holders, sum)
			continue
		}
		a.Holders, a.Worthless, a.epochs[group] = append(a.Holders, answer.holders...), a.Worthless+answer.worthless, answer.epoch
	}
	return a
}

// roomPlan decides the Rooms of one shard, one after the other.
type roomPlan struct {
	limits map[string]diskLimit // by node; immutable
	// capacity is that of the last Room. isTight is that of the last round's facts.
	capacity uint64
	isTight  bool
}

// diskLimit is the limit of a disk's account, and the epochs for which it holds.
type diskLimit struct {
	bytes  uint64
	epochs map[uint32]uint64
}

// next returns the limit that follows l. Data that has come without new messages raises it: nothing is deleted for a restore,
// a replica that has moved in, or an upgrade.
func (l diskLimit) next(a *diskAccount, capacity uint64, isExact bool) diskLimit {
	// The last sixteenth is for what arrives between two rounds, and for the others if a queue stops instead of paying.
	limit := capacity - capacity/16
	if !isExact {
		return diskLimit{limit, l.epochs}
	}
	for group, epoch := range a.epochs {
		if before, known := l.epochs[group]; !known || before != epoch {
			l.bytes = 0
		}
	}
	return diskLimit{max(room.Tolerate(l.bytes, limit, a.Used()), 1), a.epochs}
}

// next returns the Room that fits all disks.
func (p *roomPlan) next(x *roomFacts) (*shoalpb.Room, *diskRoom) {
	var sources []holdingSource
	if x.holdings != nil {
		sources = x.holdings.sources
	}
	want, largest := &shoalpb.Room{Capacity: math.MaxUint64}, x.largestHoldings()
	outlook := &diskRoom{allowed: math.MaxUint64, left: map[string]uint64{}}
	limits, pays := map[string]diskLimit{}, make([]uint64, len(sources))
	free, growth := uint64(math.MaxUint64), uint64(math.MaxUint64)
	for _, node := range slices.Sorted(maps.Keys(x.disks)) {
		a, capacity := x.account(x.disks[node]), x.disks[node].GetRoom()
		limits[node] = p.limits[node].next(a, capacity, x.holdings != nil)
		a.Limit = limits[node].bytes
		a.Capacity = max(capacity, a.Limit+a.Limit/64)
		bill := a.Settle()
		want.Capacity, want.Purge = min(want.Capacity, a.Capacity), want.Purge || bill.Purge && x.holdings.worthless > 0
		for i, s := range sources {
			if bill.Asks(a.own+i) && s.Client != "" {
				if pays[i] = max(pays[i], bill.Pays[a.own+i]); bill.Stopped[a.own+i] && s.Spare == 0 {
					want.OtherQueues = new(min(s.Stored, cmp.Or(want.GetOtherQueues(), s.Stored)))
				}
			}
		}
		// most is what the shard can get by free space, and by what others would pay.
		used := a.Used()
		most, ofLargest := quota.Free(a.Limit, used), quota.Free(a.Limit, used)
		free = min(free, most)
		for _, i := range slices.Backward(largest) {
			left := a.Left(a.own + i)
			if other, known := outlook.left[sources[i].Client]; !known || left < other {
				outlook.left[sources[i].Client] = left
			}
			if !sources[i].IsHistory {
				most, ofLargest = max(most, left), left
			}
		}
		growth = min(growth, most+quota.Free(a.Capacity, max(used, a.Limit))*3/4)
		if tails := compressed(x.own); tails+ofLargest < outlook.allowed {
			outlook.node, outlook.allowed, outlook.taken = node, tails+ofLargest, quota.Free(used, tails)
		}
	}
	// Records count as compressed only once they are in files, because the next ones may not compress at all.
	unsure := quota.Free(x.own.FileBytes+quota.Free(x.own.Used, x.own.RecordBytes), compressed(x.own))
	outlook.free, want.Full, want.Limit = free, x.usage.Used+quota.Free(free, unsure), x.usage.Used+quota.Free(growth, unsure)
	for _, i := range largest {
		s := &sources[i]
		want.Queues = append(want.Queues, &shoalpb.QueueBytes{Client: s.Client, Bytes: s.Stored + quota.Free(outlook.left[s.Client], min(unsure, s.Records))})
	}
	slices.SortFunc(want.Queues, func(a, b *shoalpb.QueueBytes) int { return cmp.Compare(a.Client, b.Client) })
	for i, bytes := range pays {
		if s := &sources[i]; bytes > 0 {
			want.Evictions = append(want.Evictions, &shoalpb.QueueBytes{Client: s.Client, Bytes: s.Eviction(bytes, s.ratio)})
		}
	}
	p.limits, p.capacity = limits, want.Capacity
	return want, outlook
}

// largestHoldings returns the indexes of the holdings that get limits of their own, the largest first. Small ones come and go,
// and would need a log entry each time.
func (x *roomFacts) largestHoldings() (indexes []int) {
	h, least := x.holdings, uint64(math.MaxUint64)
	for _, d := range x.disks {
		least = min(least, d.GetRoom()/256)
	}
	for i := 0; h != nil && i < len(h.sources); i++ {
		if s := &h.sources[i]; s.Client != "" && h.holders[i].Size >= least {
			indexes = append(indexes, i)
		}
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(h.holders[b].Size, h.holders[a].Size) })
	return indexes[:min(len(indexes), maxQueueRooms)]
}

// differs reports whether the limits of want are worth a log entry. The nearer a limit is, the more exact it must be.
func (x *roomFacts) differs(want *shoalpb.Room) bool {
	has := x.usage.Limits
	if has == nil || (has.OtherQueues == nil) != (want.OtherQueues == nil) {
		return true
	}
	isNear := func(a, b, used uint64) bool {
		return max(a, b)-min(a, b) <= max(quota.Free(min(a, b), used)/8, want.Capacity/1024)
	}
	isSame := func(a, b *shoalpb.QueueBytes) bool {
		i := slices.IndexFunc(x.holdings.sources, func(s holdingSource) bool { return s.Client == b.Client })
		return a.Client == b.Client && isNear(a.Bytes, b.Bytes, x.holdings.sources[i].Stored)
	}
	return !isNear(has.Capacity, want.Capacity, 0) || !isNear(has.Limit, want.Limit, x.usage.Used) || !isNear(has.Full, want.Full, x.usage.Used) ||
		!isNear(has.GetOtherQueues(), want.GetOtherQueues(), 0) || !slices.EqualFunc(has.Queues, want.Queues, isSame)
}
