package directory

import (
	"cmp"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Slot returns the slot of a Client Identifier or a Topic Name. The function is part of the
// disk and wire formats and must never change: 64-bit FNV-1a, both halves combined by XOR,
// modulo Slots.
func Slot(key string) int {
	h := fnv1a(key)
	return int((h ^ h>>32) % Slots)
}

// RegisterSlot returns the slot of a topic's retained message: see topic.KeyOf. No entry of
// format 1 retains a client's status.
func RegisterSlot(name string) int {
	return Slot(topic.KeyOf(name))
}

const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

func fnv1a(s string) uint64 {
	h := uint64(fnvOffset)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * fnvPrime
	}
	return h
}

// Place chooses replicas for shards 1 to shards among members. Each shard gets the members
// with the highest weights for it (rendezvous hashing), so that one more or one fewer
// member moves only its own replicas. Result i is for shard i+1, as "node/disk", the
// preferred leader first; preferred leaders are spread evenly. The weight depends only on
// the node's name, so a node with a new disk gets its former replicas again.
func Place(shards uint32, replicas int, members []*shoalpb.NodeDisk) [][]string {
	placed := make([][]string, shards)
	leads := map[*shoalpb.NodeDisk]int{}
	for i := range placed {
		chosen := ranked(uint32(i+1), members)[:min(replicas, len(members))]
		// Prefer the member that is the preferred leader of the fewest shards; of several,
		// the one with the highest weight.
		best := 0
		for j, member := range chosen {
			if leads[member] < leads[chosen[best]] {
				best = j
			}
		}
		leads[chosen[best]]++
		placed[i] = append(placed[i], ServerID(chosen[best]))
		for _, member := range slices.Delete(chosen, best, best+1) {
			placed[i] = append(placed[i], ServerID(member))
		}
	}
	return placed
}

// ranked returns members by descending weight for shard.
func ranked(shard uint32, members []*shoalpb.NodeDisk) []*shoalpb.NodeDisk {
	return slices.SortedFunc(slices.Values(members), func(a, b *shoalpb.NodeDisk) int {
		return cmp.Or(cmp.Compare(weight(shard, b.Node), weight(shard, a.Node)), cmp.Compare(a.Node, b.Node))
	})
}

// weight returns the weight of node for shard. FNV-1a alone mixes its last bytes badly, so
// the multiply-and-shift steps of MurmurHash3's finalizer follow.
func weight(shard uint32, node string) uint64 {
	h := (fnv1a(node) ^ uint64(shard)) * fnvPrime
	h = (h ^ h>>33) * 0xff51afd7ed558ccd
	h = (h ^ h>>33) * 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}

// ServerID returns the name of a replica's server, "node/disk". Raft uses it as ServerID
// and ServerAddress.
func ServerID(m *shoalpb.NodeDisk) string { return m.Node + "/" + m.Disk }
