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
	var isTight bool
	var old diskPlan
	for l.shard.config.DiskSpace != nil && ctx.Err() == nil {
		changed, every, known := l.shard.view.Changed.Next(), budgetIdleInterval, false
		switch format := l.shard.view.Format(); {
		case format >= stream.FormatRoom:
			var again bool
			if known, again = l.updateRoom(ctx, &isTight); again {
				continue
			} else if isTight {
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
// and may have to pay more. isTight is that of the last round's facts.
func (l *Lead) updateRoom(ctx context.Context, isTight *bool) (known, again bool) {
	g := l.shard.replica
	x := roomFacts{group: g.ID(), own: Space(g)}
	g.Read(func(m *Machine) { x.usage = m.RoomUsage() })
	maxAge := diskMaxAge
	if !*isTight && onDisk(x.own) < x.usage.Limits.GetCapacity()/1024 {
		maxAge = diskIdleMaxAge
	}
	x.disks = l.disks.ofReplicas(ctx, x.group, maxAge)
	if maps.DeleteFunc(x.disks, func(_ string, d diskReport) bool { return d.Room == nil }); len(x.disks) == 0 {
		return false, false
	}
	if *isTight = x.isTight(); *isTight || !x.knowsAll() {
		x.others = l.others.of(ctx, x.otherGroups(), usageMaxAge)
	}
	g.Read(func(m *Machine) { x.usage = m.RoomUsage() })
	if x.own = Space(g); x.others != nil {
		x.holdings = l.holdings.get(true)
	}
	want, outlook := x.decide()
	if len(want.Evictions) > 0 { // what others have freed a moment ago must count
		x.others = l.others.of(ctx, x.otherGroups(), 0)
		want, outlook = x.decide()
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

// heads returns what the heads of all shards take of a disk.
func (x *roomFacts) heads(d diskReport) uint64 {
	sum := x.own.Heads
	for _, s := range d.Shards {
		if s.Group != x.group {
			sum += s.Heads
		}
	}
	return sum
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

// limitOf returns the limit in force for a node's disk, nil for none. Limits are replicated, or each new leader would accept what
// has come too much since the last payment.
func (x *roomFacts) limitOf(node string) *shoalpb.DiskLimit {
	for _, d := range x.usage.Limits.GetDisks() {
		if d.Node == node {
			return d
		}
	}
	return nil
}

// knowsAll reports whether the limits in force know all shards. Until then, nobody could tell their new messages from old ones.
func (x *roomFacts) knowsAll() bool {
	for node, d := range x.disks {
		if len(x.limitOf(node).GetEpochs()) != len(x.groupsOn(d)) {
			return false
		}
	}
	return true
}

// nextLimit returns the limit for the account of a node's disk. Data that has come without new messages raises it: nothing is
// deleted for a restore, a replica that has moved in, or an upgrade.
func (x *roomFacts) nextLimit(node string, a *diskAccount) *shoalpb.DiskLimit {
	capacity, was := x.disks[node].GetRoom(), x.limitOf(node)
	next, before := &shoalpb.DiskLimit{Node: node}, was.GetBytes()
	for _, group := range x.groupsOn(x.disks[node]) {
		i := slices.IndexFunc(was.GetEpochs(), func(e *shoalpb.ShardEpoch) bool { return e.Group == group })
		switch epoch, answered := a.epochs[group]; {
		case answered && (i < 0 || was.Epochs[i].Epoch != epoch):
			next.Epochs, before = append(next.Epochs, &shoalpb.ShardEpoch{Group: group, Epoch: epoch}), 0
		case i >= 0:
			next.Epochs = append(next.Epochs, was.Epochs[i])
		}
	}
	next.Bytes = max(room.Tolerate(before, room.LimitFor(capacity), a.Used()), 1)
	return next
}

// decide returns the Room that fits all disks.
func (x *roomFacts) decide() (*shoalpb.Room, *diskRoom) {
	var sources []holdingSource
	if x.holdings != nil {
		sources = x.holdings.sources
	}
	want, largest := &shoalpb.Room{Capacity: math.MaxUint64}, x.largestHoldings()
	outlook := &diskRoom{allowed: math.MaxUint64, forHeads: math.MaxUint64, left: map[string]uint64{}}
	pays := make([]uint64, len(sources))
	free, growth := uint64(math.MaxUint64), uint64(math.MaxUint64)
	for _, node := range slices.Sorted(maps.Keys(x.disks)) {
		a := x.account(x.disks[node])
		limit := x.nextLimit(node, a)
		a.Limit, a.Capacity, want.Disks = limit.Bytes, max(x.disks[node].GetRoom(), limit.Bytes+limit.Bytes/64), append(want.Disks, limit)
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
		heads := x.heads(x.disks[node])
		if sure := max(quota.Free(a.Limit, used), quota.Free(a.Limit/4, heads)); sure < outlook.forHeads {
			outlook.heads, outlook.forHeads = heads, sure
		}
		growth = min(growth, most+quota.Free(a.Capacity, max(used, a.Limit))*3/4)
		if tails := compressed(x.own); tails+ofLargest < outlook.allowed {
			outlook.node, outlook.allowed, outlook.taken = node, tails+ofLargest, quota.Free(used, tails)
		}
	}
	unsure := unsureBytes(x.own)
	outlook.free, want.Full, want.Limit = free, x.usage.Used+quota.Free(free, unsure), x.usage.Used+quota.Free(growth, unsure)
	for _, i := range largest {
		s := &sources[i]
		want.Queues = append(want.Queues, &shoalpb.QueueBytes{Client: s.Client, Bytes: s.Stored + quota.Free(outlook.left[s.Client], min(unsure, s.Records))})
	}
	slices.SortFunc(want.Queues, func(a, b *shoalpb.QueueBytes) int { return cmp.Compare(a.Client, b.Client) })
	room.Offset(pays, func(i int) *room.Holding { return &sources[i].Holding })
	for i, bytes := range pays {
		if s := &sources[i]; bytes > 0 {
			want.Evictions = append(want.Evictions, &shoalpb.QueueBytes{Client: s.Client, Bytes: s.Eviction(bytes, s.ratio)})
		}
	}
	return want, outlook
}

// unsureBytes returns what the records that are in no file yet may take beyond their estimate, because they may not compress at
// all. The files of records that have left do not count: they stay only until the next checkpoint.
func unsureBytes(s *shoalpb.ShardSpace) uint64 {
	if s.Used <= s.RecordBytes {
		return 0
	}
	return quota.Free(s.FileBytes+s.Used-s.RecordBytes, compressed(s))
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
	isSameDisk := func(a, b *shoalpb.DiskLimit) bool {
		return a.Node == b.Node && max(a.Bytes, b.Bytes)-min(a.Bytes, b.Bytes) <= b.Bytes/256 &&
			slices.EqualFunc(a.Epochs, b.Epochs, func(a, b *shoalpb.ShardEpoch) bool { return a.Group == b.Group && a.Epoch == b.Epoch })
	}
	return !slices.EqualFunc(has.Disks, want.Disks, isSameDisk) || !isNear(has.Capacity, want.Capacity, 0) || !isNear(has.Limit, want.Limit, x.usage.Used) || !isNear(has.Full, want.Full, x.usage.Used) ||
		!isNear(has.GetOtherQueues(), want.GetOtherQueues(), 0) || !slices.EqualFunc(has.Queues, want.Queues, isSame)
}
