package capacity

import (
	"maps"
	"math"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file serves a cluster of format 14, whose shards do not know a shoalpb.Room. Tails and histories have a budget each.
// The rest of the package needs only capacities14.

// minTailCapacity: a queue holds more without a tail on a disk with less capacity.
const minTailCapacity = 128 << 20

// capacities14 returns what the tails and the histories may take of a disk with so many usable bytes.
func (m Measurement) capacities14(usable uint64) (tails, histories uint64) {
	c := m.largeCapacity(less(usable, m.Reusable))
	if c >= minTailCapacity || c == m.MaxBacklogBytes || slices.ContainsFunc(m.Shards, func(s *shoalpb.ShardSpace) bool { return s.Used > 0 }) {
		return c, c
	}
	return 0, c
}

// Planner14 decides the disk budgets of one shard's tails, one after the other. The zero value is ready.
type Planner14 struct {
	before diskShare
	// tolerated is the excess of the shard's files that no new message has caused, but a lower limit, a smaller disk, a
	// restore or a replica that has moved in. Nothing is deleted for it.
	tolerated uint64
	// reclaimedAt is the size of the tails at the last reclaim. If it is still the same, their policy has kept them.
	reclaimedAt uint64
}

// Next returns the budget to propose, or nil to keep the present one. The outlook is nil if no disk is known.
func (p *Planner14) Next(own *shoalpb.ShardSpace, disks map[string]Disk, present uint64, isMoving bool) (*shoalpb.DiskBudget, *Outlook) {
	share, known := smallestShare(own.Group, disks)
	if !known {
		return nil, nil
	}
	if isMoving {
		p.before = diskShare{} // a restore may exceed the budget
	}
	return p.next(share, own, present), &Outlook{Node: share.node, Allowed: share.allowed(), Taken: share.taken()}
}

func (p *Planner14) next(share diskShare, own *shoalpb.ShardSpace, present uint64) *shoalpb.DiskBudget {
	allowed, size := share.allowed(), Compressed(own)
	p.tolerate(share, less(size, allowed))
	fit := recordsThatFit(own, allowed)
	// Records come and go in whole parts, so a small excess is left alone.
	if excess := less(size-size/32, allowed+p.tolerated); excess > 0 && own.Used != p.reclaimedAt {
		p.reclaimedAt = own.Used
		return &shoalpb.DiskBudget{Bytes: fit, Reclaim: Scale(excess, own.Used, size)}
	}
	if own.Used == 0 && allowed < share.capacity/64 { // queues hold more without tails
		fit = 0
	}
	// The shard keeps a sixteenth from a single queue. If records compress well, that would be most of the disk.
	want := fit + fit/15
	low, high := min(want, present), max(want, present)
	if high-low <= max(less(low-low/16, own.Used)/8, allowed/1024) {
		return nil
	}
	return &shoalpb.DiskBudget{Bytes: want}
}

// recordsThatFit returns how many bytes of records a shard can have in space. Only those in files count as compressed,
// because the next ones may not compress at all. So the result rises with each file.
func recordsThatFit(own spoolSpace, space uint64) uint64 {
	if space >= own.GetFileBytes() {
		return own.GetRecordBytes() + space - own.GetFileBytes()
	}
	return Scale(own.GetRecordBytes(), space, own.GetFileBytes())
}

// tolerate updates tolerated, given by how much the shard's files exceed its share.
func (p *Planner14) tolerate(share diskShare, excess uint64) {
	// What the share would be if only the tails that were there before had changed.
	grown := diskShare{capacity: p.before.capacity, others: map[uint32]uint64{}}
	for group := range p.before.others {
		grown.others[group] = share.others[group]
	}
	if p.before.node == "" {
		p.tolerated = excess
	} else {
		p.tolerated = min(excess, less(p.tolerated+grown.allowed(), share.allowed()))
	}
	p.before = share
}

// diskShare is one disk as a shard sees it, in bytes of files. It is immutable.
type diskShare struct {
	node     string
	capacity uint64
	others   map[uint32]uint64 // what the other shards with tails take, by group
}

// smallestShare returns the disk that has the least space for a shard.
func smallestShare(group uint32, disks map[string]Disk) (least diskShare, known bool) {
	// A replica that is behind or away will grow to the size of the others.
	sizes := map[uint32]uint64{}
	for _, d := range disks {
		for _, s := range d.Shards {
			if !d.IsStale {
				sizes[s.Group] = max(sizes[s.Group], Compressed(s))
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(disks)) {
		share := diskShare{node, disks[node].Capacity, map[uint32]uint64{}}
		for _, s := range disks[node].Shards {
			size, isFresh := sizes[s.Group]
			if !isFresh {
				size = Compressed(s)
			}
			if s.Group != group && size > 0 {
				share.others[s.Group] = size
			}
		}
		if !known || share.allowed() < least.allowed() {
			least, known = share, true
		}
	}
	return least, known
}

// taken returns what the other shards take together.
func (d diskShare) taken() (sum uint64) {
	for _, size := range d.others {
		sum += size
	}
	return sum
}

// allowed returns what the shard may take: its fair share, as far as that is free. The shares leave a sixteenth over,
// into which a new tail grows while a large one gives way.
func (d diskShare) allowed() uint64 {
	return min(fairShare(d.capacity-d.capacity/16, slices.Collect(maps.Values(d.others))), less(d.capacity, d.taken()))
}

// HistoryBudget14 returns the budget to propose for a shard's histories, or 0 to keep the present one. They get what the tails of
// all shards leave. The budgets of tails ignore histories, so these give way as a backlog grows.
func HistoryBudget14(own *shoalpb.ShardSpace, disks map[string]Disk, present uint64) uint64 {
	if len(disks) == 0 {
		return 0
	}
	allowed := uint64(math.MaxUint64)
	for _, d := range disks {
		allowed = min(allowed, historyShare(own.Group, d.DiskSpace))
	}
	return nextHistoryBudget(own.Histories, allowed, present)
}

// historyShare returns how many bytes of files the histories of a shard may have on a disk. An eighth stays free, into
// which tails grow until the next round.
func historyShare(group uint32, d *shoalpb.DiskSpace) uint64 {
	free := d.HistoryCapacity - d.HistoryCapacity/8
	var others []uint64
	for _, s := range d.Shards {
		if free = less(free, Compressed(s)); s.Group != group && s.Histories.GetUsed() > 0 {
			others = append(others, Compressed(s.Histories))
		}
	}
	return fairShare(free, others)
}

// nextHistoryBudget returns the budget to propose, or 0 to keep the present one. own may be nil.
func nextHistoryBudget(own *shoalpb.HistorySpace, allowed, present uint64) uint64 {
	want := max(recordsThatFit(own, allowed), 1)
	low, high := min(want, present), max(want, present)
	if present != 0 && high-low <= max(less(low, own.GetUsed())/2, allowed/64) {
		return 0
	}
	return want
}
