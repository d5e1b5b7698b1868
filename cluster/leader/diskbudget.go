package leader

import (
	"context"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file and history_budget.go serve a cluster of format 14, whose shards do not know a shoalpb.Room.

// updateDiskBudget tells the shard how many bytes of records its tails may have, if that is due. It returns false if no replica's disk is known.
func (l *Lead) updateDiskBudget(ctx context.Context, plan *diskPlan) bool {
	maxAge := diskMaxAge
	if Space(l.shard.replica).Used == 0 {
		maxAge = diskIdleMaxAge
	}
	group := l.shard.replica.ID()
	share, known := smallestShare(group, l.disks.ofReplicas(ctx, group, maxAge))
	if !known {
		return false
	}
	var usage shard.DiskUsage
	l.shard.replica.Read(func(m *Machine) {
		if usage = m.DiskUsage(); m.QueueUsage().Moving {
			plan.before = diskShare{} // a restore may exceed the budget
		}
	})
	l.diskRoom.Store(share.room())
	if want := plan.next(share, Space(l.shard.replica), usage.Budget); want != nil {
		_ = l.shard.commit(ctx, &shoalpb.Proposal{DiskBudget: want}) // the next round decides again
	}
	return true
}

// diskShare is one disk as a shard sees it, in bytes of files. It is immutable.
type diskShare struct {
	node     string
	capacity uint64
	others   map[uint32]uint64 // what the other shards with tails take, by group
}

// smallestShare returns the disk that has the least room for a shard.
func smallestShare(group uint32, disks map[string]diskReport) (least diskShare, known bool) {
	// A replica that is behind or away will grow to the size of the others.
	sizes := map[uint32]uint64{}
	for _, d := range disks {
		for _, s := range d.Shards {
			if !d.isStale {
				sizes[s.Group] = max(sizes[s.Group], compressed(s))
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(disks)) {
		share := diskShare{node, disks[node].Capacity, map[uint32]uint64{}}
		for _, s := range disks[node].Shards {
			size, isFresh := sizes[s.Group]
			if !isFresh {
				size = compressed(s)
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

// spoolSpace is what the tails or the histories of a shard take.
type spoolSpace interface {
	GetUsed() uint64
	GetFileBytes() uint64
	GetRecordBytes() uint64
}

// compressed estimates what they take once they are all in files.
func compressed(s spoolSpace) uint64 {
	if s.GetRecordBytes() == 0 {
		return s.GetUsed()
	}
	return scale(s.GetUsed(), s.GetFileBytes(), s.GetRecordBytes())
}

func scale(n, times, per uint64) uint64 { return uint64(float64(n) * float64(times) / float64(per)) }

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
	return min(fairShare(d.capacity-d.capacity/16, slices.Collect(maps.Values(d.others))), quota.Free(d.capacity, d.taken()))
}

func (d diskShare) room() *diskRoom {
	return &diskRoom{node: d.node, allowed: d.allowed(), taken: d.taken()}
}

// diskPlan decides the disk budgets of one shard, one after the other.
type diskPlan struct {
	before diskShare
	// tolerated is the excess of the shard's files that no new message has caused, but a lower limit, a smaller disk, a
	// restore or a replica that has moved in. Nothing is deleted for it.
	tolerated uint64
	// reclaimedAt is the size of the tails at the last reclaim. If it is still the same, their policy has kept them.
	reclaimedAt uint64
}

// next returns the budget to propose, or nil to keep the present one.
func (p *diskPlan) next(share diskShare, own *shoalpb.ShardSpace, present uint64) *shoalpb.DiskBudget {
	allowed, size := share.allowed(), compressed(own)
	p.tolerate(share, quota.Free(size, allowed))
	fit := recordsThatFit(own, allowed)
	// Records come and go in whole parts, so a small excess is left alone.
	if excess := quota.Free(size-size/32, allowed+p.tolerated); excess > 0 && own.Used != p.reclaimedAt {
		p.reclaimedAt = own.Used
		return &shoalpb.DiskBudget{Bytes: fit, Reclaim: scale(excess, own.Used, size)}
	}
	if own.Used == 0 && allowed < share.capacity/64 { // queues hold more without tails
		fit = 0
	}
	// The shard keeps a sixteenth from a single queue. If records compress well, that would be most of the disk.
	want := fit + fit/15
	low, high := min(want, present), max(want, present)
	if high-low <= max(quota.Free(low-low/16, own.Used)/8, allowed/1024) {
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
	return scale(own.GetRecordBytes(), space, own.GetFileBytes())
}

// tolerate updates tolerated, given by how much the shard's files exceed its share.
func (p *diskPlan) tolerate(share diskShare, excess uint64) {
	// What the share would be if only the tails that were there before had changed.
	grown := diskShare{capacity: p.before.capacity, others: map[uint32]uint64{}}
	for group := range p.before.others {
		grown.others[group] = share.others[group]
	}
	if p.before.node == "" {
		p.tolerated = excess
	} else {
		p.tolerated = min(excess, quota.Free(p.tolerated+grown.allowed(), share.allowed()))
	}
	p.before = share
}
