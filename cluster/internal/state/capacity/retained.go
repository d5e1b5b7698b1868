package capacity

const (
	// MaxAutoRetainedBytes bounds the automatic limit for the cluster's retained messages. A large disk may be mostly full of other data.
	MaxAutoRetainedBytes = 4 << 30
	// retainedDivisor gives them a tenth of a disk. A node needs as much again to copy a replica, and queues take four fifths.
	retainedDivisor = 10
)

// RetainedBytes returns a shard's automatic limit for retained messages. most is its part of MaxAutoRetainedBytes, and was the
// limit so far, or 0. isKnown says that disks has the sizes of all replicas.
func RetainedBytes(most, was uint64, disks map[string]Disk, replicas int) (limit uint64, isKnown bool) {
	const large = MaxAutoRetainedBytes * retainedDivisor
	smallest := uint64(large)
	for _, d := range disks {
		if d.GetSize() > 0 {
			smallest, replicas = min(smallest, d.Size), replicas-1
		}
	}
	limit, isKnown = max(Scale(most, smallest, large), 1), replicas <= 0
	// A node that does not answer may have the smallest disk. And with ZFS or Btrfs, the size wavers with the free space.
	if was > 0 && (!isKnown && limit > was || max(limit, was)-min(limit, was) < was/16) {
		return min(was, most), isKnown
	}
	return limit, isKnown
}
