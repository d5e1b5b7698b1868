package capacity

import (
	"slices"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// maxSilence is how long the others wait for a shard that has to evict, and does not answer.
const maxSilence = time.Minute

// Shard is what a leader reads of its own shard. It costs little, unlike a Report.
type Shard struct {
	Space *shoalpb.ShardSpace
	// Quotas are those in force, nil before the first. Stored is what counts for their Limit.
	Quotas *shoalpb.Room
	Stored uint64
}

// Disk is the last answer of a node about its disk. It stays in force while the node is away, because the node must have space
// for what it misses.
type Disk struct {
	*shoalpb.DiskSpace
	// IsStale: the node has not answered the latest request.
	IsStale bool
}

// Answer is the last answer of another shard's leader.
type Answer struct {
	// Report is nil if it has given none.
	Report *Report
	// Silence is for how long it has not answered requests.
	Silence time.Duration
}

// facts is what a leader knows in one round.
type facts struct {
	Shard
	// Disks are those of the shard's replicas, by node.
	Disks map[string]Disk
	// Own is the shard's report, and Others has those of the other shards on the disks. Both are nil while there is much space.
	Own    *Report
	Others map[uint32]Answer
}

// spoolSpace is what the tails or the histories of a shard take.
type spoolSpace interface {
	GetUsed() uint64
	GetFileBytes() uint64
	GetRecordBytes() uint64
}

// Compressed estimates what the tails or the histories of a shard take once they are all in files.
func Compressed(s spoolSpace) uint64 {
	if s.GetRecordBytes() == 0 {
		return s.GetUsed()
	}
	return Scale(s.GetUsed(), s.GetFileBytes(), s.GetRecordBytes())
}

// Scale returns about n × times / per, without an overflow of the product.
func Scale(n, times, per uint64) uint64 { return uint64(float64(n) * float64(times) / float64(per)) }

// onDisk estimates what the queues and histories of a shard take.
func onDisk(s *shoalpb.ShardSpace) uint64 { return s.Heads + Compressed(s) + Compressed(s.Histories) }

// unsureBytes returns what the records that are in no file yet may take beyond their estimate, because they may not compress at
// all. The files of records that have left do not count: they stay only until the next checkpoint.
func unsureBytes(s *shoalpb.ShardSpace) uint64 {
	if s.Used <= s.RecordBytes {
		return 0
	}
	return less(s.FileBytes+s.Used-s.RecordBytes, Compressed(s))
}

// size returns what a shard takes according to the disks. A replica that is behind or away will grow to the size of the others.
func (f *facts) size(group uint32) uint64 {
	if group == f.Space.Group {
		return onDisk(f.Space)
	}
	var fresh, stale uint64
	isFresh := false
	for _, d := range f.Disks {
		for _, s := range d.Shards {
			if s.Group == group && d.IsStale {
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
func (f *facts) heads(d Disk) uint64 {
	sum := f.Space.Heads
	for _, s := range d.Shards {
		if s.Group != f.Space.Group {
			sum += s.Heads
		}
	}
	return sum
}

// groupsOn returns the shards on a disk in ascending order.
func (f *facts) groupsOn(d Disk) []uint32 {
	groups := []uint32{f.Space.Group}
	for _, s := range d.Shards {
		groups = append(groups, s.Group)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

func (f *facts) otherGroups() (groups []uint32) {
	for _, d := range f.Disks {
		groups = append(groups, f.groupsOn(d)...)
	}
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group uint32) bool { return group == f.Space.Group })
}

// isTight reports whether half the capacity of some disk is used.
func (f *facts) isTight() bool {
	for _, d := range f.Disks {
		var used uint64
		for _, group := range f.groupsOn(d) {
			used += f.size(group)
		}
		if used > d.GetRoom()/2 {
			return true
		}
	}
	return false
}

// diskAccount is the account of one disk. The usages of the leader's own shard begin at own.
type diskAccount struct {
	Account
	own int
	// epochs has an element for each shard that has answered.
	epochs map[uint32]uint64
	// chosen is the capacity that the disk offers now. Capacity is higher while more than that is stored.
	chosen uint64
}

// unpinned returns what is left of the capacity beside all pinned bytes. What was stored under a higher capacity does not count,
// or it would be pinned for good. But a little always stays for the small owners.
func (a *diskAccount) unpinned(all uint64) uint64 {
	return min(less(a.Capacity, all), max(less(a.chosen, all), all/64))
}

// account returns that of a disk, without its limits.
func (f *facts) account(d Disk) *diskAccount {
	a := &diskAccount{epochs: map[uint32]uint64{}}
	for _, group := range f.groupsOn(d) {
		r := f.Others[group].Report
		if group == f.Space.Group {
			a.own, r = len(a.Usages), f.Own
		}
		// A shard that is silent for long will evict nothing, so the others have to.
		isLost := f.Others[group].Silence > maxSilence
		if r == nil || isLost {
			sum := Usage{Owners: 1, Size: f.size(group)}
			if !isLost {
				sum.Evictable = sum.Size
			}
			a.Usages = append(a.Usages, sum)
			continue
		}
		a.Usages, a.Worthless, a.epochs[group] = append(a.Usages, r.Usages...), a.Worthless+r.Worthless, r.Epoch
	}
	return a
}

// limitOf returns the limit in force for a node's disk, nil for none. Limits are replicated, or each new leader would accept what
// has come too much since the last eviction.
func limitOf(quotas *shoalpb.Room, node string) *shoalpb.DiskLimit {
	for _, d := range quotas.GetDisks() {
		if d.Node == node {
			return d
		}
	}
	return nil
}

// knowsAll reports whether the limits in force know all shards. Until then, nobody could tell their new messages from old ones.
func (f *facts) knowsAll() bool {
	for node, d := range f.Disks {
		if len(limitOf(f.Quotas, node).GetEpochs()) != len(f.groupsOn(d)) {
			return false
		}
	}
	return true
}

// nextLimit returns the limit for the account of a node's disk. Data that has come without new messages raises it: nothing is
// deleted for a restore, a replica that has moved in, or an upgrade.
func (f *facts) nextLimit(node string, a *diskAccount) *shoalpb.DiskLimit {
	capacity, was := f.Disks[node].GetRoom(), limitOf(f.Quotas, node)
	next, before := &shoalpb.DiskLimit{Node: node}, was.GetBytes()
	for _, group := range f.groupsOn(f.Disks[node]) {
		i := slices.IndexFunc(was.GetEpochs(), func(e *shoalpb.ShardEpoch) bool { return e.Group == group })
		switch epoch, answered := a.epochs[group]; {
		case answered && (i < 0 || was.Epochs[i].Epoch != epoch):
			next.Epochs, before = append(next.Epochs, &shoalpb.ShardEpoch{Group: group, Epoch: epoch}), 0
		case i >= 0:
			next.Epochs = append(next.Epochs, was.Epochs[i])
		}
	}
	next.Bytes = max(tolerate(before, LimitFor(capacity), a.Used()), 1)
	return next
}
