package capacity

import (
	"cmp"
	"maps"
	"math"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Apply knows neither the disks of the replicas, nor the other shards on them, nor how well records compress. So the leader
// keeps an account for each of these disks. The leaders of all shards on a disk come to the same evictions, and each proposes
// those of its own shard.

// On a tight disk, so many queues and histories of a shard get quotas of their own, and so many owners.
const (
	maxQueueQuotas = 8
	maxOwnerQuotas = 64
)

// Poller fetches facts for the leader of a shard. A Planner asks only for those that it needs.
type Poller interface {
	Shard() Shard
	// Disks returns the known disks of the shard's replicas, by node, in a map of its own. If isIdle is set, old answers will do.
	Disks(isIdle bool) map[string]Disk
	// Own returns the present report of the shard.
	Own() *Report
	// Others returns an answer for each of groups. Unless isFresh is set, they may be a moment old.
	Others(groups []uint32, isFresh bool) map[uint32]Answer
}

// Planner plans the rounds of one shard during one term of its leader. The zero value is ready.
type Planner struct {
	isTight bool
}

// Plan is the result of one round.
type Plan struct {
	// Room has the quotas and evictions that fit all disks. IsDue says that it is worth a log entry.
	Room    *shoalpb.Room
	IsDue   bool
	Outlook *Outlook
	before  Shard
}

// Outlook describes the disk that has the least space for a shard, in bytes on disk. It is immutable.
type Outlook struct {
	Node string
	// Allowed is what the shard's tails may take, and Taken what all else takes.
	Allowed, Taken uint64
	// Left has by how much the largest queues and histories may grow, and Free by how much any may.
	Left map[string]uint64
	Free uint64
	// Heads is what the heads of all shards take, and ForHeads how much more they can surely get.
	Heads, ForHeads uint64
}

// IsTight reports whether half of some disk was used in the last round. Then rounds should be frequent.
func (p *Planner) IsTight() bool { return p.isTight }

// Next does a round. It returns nil if no replica's disk is known.
func (p *Planner) Next(poll Poller) *Plan {
	f := facts{Shard: poll.Shard()}
	f.Disks = poll.Disks(!p.isTight && onDisk(f.Space) < f.Quotas.GetCapacity()/1024)
	if maps.DeleteFunc(f.Disks, func(_ string, d Disk) bool { return d.Room == nil }); len(f.Disks) == 0 {
		return nil
	}
	if p.isTight = f.isTight(); p.isTight || !f.knowsAll() {
		f.Others = poll.Others(f.otherGroups(), false)
	}
	if f.Shard = poll.Shard(); f.Others != nil {
		f.Own = poll.Own()
	}
	plan := f.plan()
	if len(plan.Room.Evictions) > 0 { // what others have freed a moment ago must count
		f.Others = poll.Others(f.otherGroups(), true)
		plan = f.plan()
	}
	return plan
}

func (p *Plan) evicts() bool { return p.Room.Purge || len(p.Room.Evictions) > 0 }

// HasFreed reports whether the plan has freed space of a shard that has applied it. Then the next round must not wait, because
// more may have to go.
func (p *Plan) HasFreed(after Shard) bool {
	was, is := p.before.Space, after.Space
	return p.evicts() && (after.Stored < p.before.Stored || is.Heads < was.Heads || is.Histories.GetUsed() < was.Histories.GetUsed())
}

// draft is a plan that fits some of the disks.
type draft struct {
	*facts
	room    *shoalpb.Room
	outlook *Outlook
	// sources are those of the shard's report, and evicted has the bytes on disk that each must free. The listed ones get quotas of
	// their own.
	sources []Source
	evicted []uint64
	listed  []int
	// growth is what all queues of the shard may add. excess is what is pinned beyond the capacity: queues that block may exceed the
	// shard's quota by a margin, which must not begin anew with each round.
	growth, excess uint64
	// owners has the quota for each unlisted queue of the owners that have pinned much, or are stopped.
	owners map[uint64]uint64
}

func (f *facts) plan() *Plan {
	d := draft{
		facts: f, room: &shoalpb.Room{Capacity: math.MaxUint64}, listed: f.largest(), growth: math.MaxUint64, owners: map[uint64]uint64{},
		outlook: &Outlook{Allowed: math.MaxUint64, Free: math.MaxUint64, ForHeads: math.MaxUint64, Left: map[string]uint64{}},
	}
	if f.Own != nil {
		d.sources, d.evicted = f.Own.Sources, make([]uint64, len(f.Own.Sources))
	}
	for _, node := range slices.Sorted(maps.Keys(f.Disks)) {
		a := f.account(f.Disks[node])
		limit := f.nextLimit(node, a)
		a.Limit, a.Capacity = limit.Bytes, max(f.Disks[node].GetRoom(), limit.Bytes+limit.Bytes/64)
		a.chosen = f.Disks[node].GetRoom()
		d.room.Disks, d.room.Capacity = append(d.room.Disks, limit), min(d.room.Capacity, a.Capacity)
		d.limitOwners(a)
		d.evictFor(a)
		d.limitGrowth(node, a)
	}
	d.finish()
	p := &Plan{Room: d.room, Outlook: d.outlook, before: f.Shard}
	p.IsDue = p.evicts() || f.differs(d.room)
	return p
}

// evictFor adds the shard's part of the evictions of a disk.
func (d *draft) evictFor(a *diskAccount) {
	e := a.Evict()
	d.room.Purge = d.room.Purge || e.Purge && d.Own.Worthless > 0
	for i, s := range d.sources {
		if !e.Hits(a.own+i) || s.Client == "" {
			continue
		}
		if d.evicted[i] = max(d.evicted[i], e.Amounts[a.own+i]); e.Stopped[a.own+i] && s.Spare == 0 {
			d.stopLike(&s)
		}
	}
}

// stopLike stops the unlisted queues of an owner at the size of s. If that owner is one of a crowd that the report cannot list,
// it stops those of all owners.
func (d *draft) stopLike(s *Source) {
	_, hasQuota := d.owners[s.User]
	if hasQuota || !slices.ContainsFunc(d.Own.Usages, func(u Usage) bool { return u.Owners > 0 }) {
		d.limitOwner(s.User, s.Stored)
		return
	}
	d.room.OtherQueues = new(min(s.Stored, cmp.Or(d.room.GetOtherQueues(), s.Stored)))
}

func (d *draft) limitOwner(owner, quota uint64) {
	if other, known := d.owners[owner]; !known || quota < other {
		d.owners[owner] = quota
	}
}

// limitGrowth lowers what the shard and its listed queues may add to what a node's disk allows.
func (d *draft) limitGrowth(node string, a *diskAccount) {
	o, used := d.outlook, a.Used()
	free := less(a.Limit, used)
	// most is what the shard can get by free space, and by evictions of others.
	most, ofLargest := free, free
	pinned, all := a.pinned()
	for _, i := range slices.Backward(d.listed) {
		s, left := &d.sources[i], a.Left(a.own+i)
		if s.Spare == 0 {
			left = min(left, Growth(a.unpinned(all), pinned[s.User], a.Usages[a.own+i].Size))
		}
		if other, known := o.Left[s.Client]; !known || left < other {
			o.Left[s.Client] = left
		}
		if !s.IsHistory {
			most, ofLargest = max(most, left), left
		}
	}
	o.Free, d.growth = min(o.Free, free), min(d.growth, most+less(a.Capacity, max(used, a.Limit))*3/4)
	heads := d.heads(d.Disks[node])
	if sure := max(free, less(a.Limit/4, heads)); sure < o.ForHeads {
		o.Heads, o.ForHeads = heads, sure
	}
	if tails := Compressed(d.Space); tails+ofLargest < o.Allowed {
		o.Node, o.Allowed, o.Taken = node, tails+ofLargest, less(used, tails)
	}
}

// limitOwners lowers the quotas of unlisted queues to what a disk allows their owners. An owner that has pinned less than the
// rest is far from that, and would only need log entries.
func (d *draft) limitOwners(a *diskAccount) {
	pinned, all := a.pinned()
	unpinned := a.unpinned(all)
	d.excess = max(d.excess, less(all, a.Capacity))
	// Until the next round, only the quota of the shard stops a queue that is not listed yet.
	if d.growth = min(d.growth, Growth(unpinned, 0, 0)); d.Own == nil { // all that is used may be one queue's
		d.growth = min(d.growth, Growth(less(a.Capacity, a.Used()), a.Used(), a.Used()))
	}
	for owner, bytes := range pinned {
		if bytes >= unpinned {
			d.limitOwner(owner, queueQuota(unpinned, bytes))
		}
	}
}

// finish turns bytes on disk into those that apply knows.
func (d *draft) finish() {
	r, unsure := d.room, unsureBytes(d.Space)
	r.Full, r.Limit = d.Stored+less(d.outlook.Free, unsure), less(d.Stored+less(d.growth, unsure), d.excess)
	for _, i := range d.listed {
		s := &d.sources[i]
		r.Queues = append(r.Queues, &shoalpb.QueueBytes{Client: s.Client, Bytes: s.Stored + less(d.outlook.Left[s.Client], min(unsure, s.Records))})
	}
	slices.SortFunc(r.Queues, func(a, b *shoalpb.QueueBytes) int { return cmp.Compare(a.Client, b.Client) })
	for owner, bytes := range d.owners {
		r.Owners = append(r.Owners, &shoalpb.OwnerBytes{Owner: owner, Bytes: bytes})
	}
	byOwner := func(a, b *shoalpb.OwnerBytes) int { return cmp.Compare(a.Owner, b.Owner) }
	slices.SortFunc(r.Owners, func(a, b *shoalpb.OwnerBytes) int { return cmp.Or(cmp.Compare(a.Bytes, b.Bytes), byOwner(a, b)) })
	r.Owners = r.Owners[:min(len(r.Owners), maxOwnerQuotas)]
	slices.SortFunc(r.Owners, byOwner)
	offset(d.evicted, d.sources)
	for i, bytes := range d.evicted {
		if s := &d.sources[i]; bytes > 0 {
			r.Evictions = append(r.Evictions, &shoalpb.QueueBytes{Client: s.Client, Bytes: s.eviction(bytes)})
		}
	}
}

// largest returns the indexes of the sources that get quotas of their own, the largest first. Small ones come and go, and would
// need a log entry each time.
func (f *facts) largest() (indexes []int) {
	r, least := f.Own, uint64(math.MaxUint64)
	for _, d := range f.Disks {
		least = min(least, d.GetRoom()/256)
	}
	for i := 0; r != nil && i < len(r.Sources); i++ {
		if r.Sources[i].Client != "" && r.Usages[i].Size >= least {
			indexes = append(indexes, i)
		}
	}
	slices.SortStableFunc(indexes, func(a, b int) int { return cmp.Compare(r.Usages[b].Size, r.Usages[a].Size) })
	return indexes[:min(len(indexes), maxQueueQuotas)]
}

// differs reports whether the quotas of want are worth a log entry. The nearer a quota is, the more exact it must be.
func (f *facts) differs(want *shoalpb.Room) bool {
	has := f.Quotas
	if has == nil || (has.OtherQueues == nil) != (want.OtherQueues == nil) {
		return true
	}
	isNear := func(a, b, used uint64) bool {
		return distance(a, b) <= max(less(min(a, b), used)/8, want.Capacity/1024)
	}
	isSameQueue := func(a, b *shoalpb.QueueBytes) bool {
		i := slices.IndexFunc(f.Own.Sources, func(s Source) bool { return s.Client == b.Client })
		return a.Client == b.Client && isNear(a.Bytes, b.Bytes, f.Own.Sources[i].Stored)
	}
	// However small the queues of an owner are, there may be very many.
	isSameOwner := func(a, b *shoalpb.OwnerBytes) bool {
		return a.Owner == b.Owner && distance(a.Bytes, b.Bytes) <= min(a.Bytes, b.Bytes)/8
	}
	isSameDisk := func(a, b *shoalpb.DiskLimit) bool {
		return a.Node == b.Node && distance(a.Bytes, b.Bytes) <= b.Bytes/256 &&
			slices.EqualFunc(a.Epochs, b.Epochs, func(a, b *shoalpb.ShardEpoch) bool { return a.Group == b.Group && a.Epoch == b.Epoch })
	}
	return !slices.EqualFunc(has.Disks, want.Disks, isSameDisk) || !slices.EqualFunc(has.Queues, want.Queues, isSameQueue) ||
		!slices.EqualFunc(has.Owners, want.Owners, isSameOwner) ||
		!isNear(has.Capacity, want.Capacity, 0) || !isNear(has.GetOtherQueues(), want.GetOtherQueues(), 0) ||
		!isNear(has.Limit, want.Limit, f.Stored) || !isNear(has.Full, want.Full, f.Stored)
}
