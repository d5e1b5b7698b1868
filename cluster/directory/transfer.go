package directory

import (
	"fmt"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// transfers adds shards to a cluster and gives them slots of others. At most one transfer is under
// way. During it the cluster pauses, and the slots still belong to the former shard. Package
// control has the steps; DESIGN.md there says why they are safe.
type transfers struct {
	*placements
	streams *streams
	// additions counts the AddShards.
	additions uint32
	// lastTransfer is the number of the last transfer. activeTransfer is the one that is under way, or
	// nil.
	lastTransfer   uint64
	activeTransfer *shoalpb.Transfer
}

// indexSpan is by how much the log of a shard begins above those of all shards that were added
// earlier. Connections, and the order of what a session gets, are numbered by the log's index. Slots
// move only to later shards, so these numbers still rise when a session moves. A shard that writes a
// thousand entries each second needs 34 years to use up the span.
const indexSpan = 1 << 40

// maxAdditions keeps the numbers of connections, which contain an index, within 64 bits.
const maxAdditions = 15

// Transfers returns the number of the last transfer of slots, and the one that is under way, or
// nil. It is read-only.
func (x *transfers) Transfers() (count uint64, now *shoalpb.Transfer) {
	return x.lastTransfer, x.activeTransfer
}

// Moves returns how many transfers have ended, 0 if retained messages do not move with the slots.
func (x *transfers) Moves() uint64 {
	if !x.retainedMoves {
		return 0
	}
	return x.lastTransfer - uint64(boolToInt(x.activeTransfer != nil))
}

// SlotsOf returns the slots of a shard, one bit for each.
func (x *transfers) SlotsOf(group uint32) []byte {
	bits := make([]byte, Slots/8)
	for slot, shard := range x.slots {
		if shard == group {
			bits[slot/8] |= 1 << (slot % 8)
		}
	}
	return bits
}

// RetainedParts returns what Parts returns, for the limits of retained messages.
func (x *transfers) RetainedParts(group uint32) uint64 {
	if x.retainedMoves {
		return x.Parts(group)
	}
	return uint64(max(x.initialShards, 1))
}

// Parts returns the divisor that turns a limit for all sessions into the limit of one shard. While
// added shards have no slots yet, the other shards keep their larger parts.
func (x *transfers) Parts(group uint32) uint64 {
	slots := 0
	for _, shard := range x.slots {
		slots += boolToInt(shard == group)
	}
	if slots == 0 {
		return uint64(max(x.Shards(), 1))
	}
	return uint64(min(int(x.Shards()), (Slots+slots/2)/slots))
}

// PlanTransfer returns the next transfer that makes the shards more equal, with at most this many
// slots. It returns nil if there is none. Slots go from shards to later ones, and those in stay do not
// move.
func (x *transfers) PlanTransfer(most int, stay ...uint32) *shoalpb.Transfer {
	if x.activeTransfer != nil || x.Shards() == 0 {
		return nil
	}
	has := make([]int, x.Shards()+1)
	for _, shard := range x.slots {
		has[shard]++
	}
	// share returns how many slots a shard should have. The first shards get the remainder of the
	// division.
	share := func(shard uint32) int {
		return Slots/int(x.Shards()) + boolToInt(int(shard) <= Slots%int(x.Shards()))
	}
	for to := uint32(1); to <= x.Shards(); to++ {
		from := uint32(0)
		for shard := uint32(1); shard <= x.Shards(); shard++ {
			if x.Placed(shard).Before < x.Placed(to).Before && has[shard]-share(shard) > has[from]-share(from) {
				from = shard
			}
		}
		if n := min(has[from]-share(from), share(to)-has[to], most); from > 0 && n > 0 {
			t := &shoalpb.Transfer{Number: x.lastTransfer + 1, From: from, To: to, Retained: x.retainedMoves || x.lastTransfer == 0}
			for slot := Slots - 1; slot >= 0 && len(t.Slots) < n; slot-- {
				if x.slots[slot] == from && !slices.Contains(stay, uint32(slot)) {
					t.Slots = append(t.Slots, uint32(slot))
				}
			}
			if len(t.Slots) == 0 {
				continue
			}
			slices.Reverse(t.Slots)
			return t
		}
	}
	return nil
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// HasShards is the reason to refuse AddShards if the cluster has this many.
func HasShards(shards uint32) string { return fmt.Sprintf("the cluster has %d shards already", shards) }

// applyAddShards adds shards without slots, on the least loaded nodes. It returns the reason of a
// refusal, or "".
func (x *transfers) applyAddShards(a *shoalpb.AddShards, eff *Effects) string {
	switch {
	case a.Shards == x.Shards():
		return HasShards(a.Shards)
	case a.Shards < x.Shards():
		return fmt.Sprintf("the cluster has %d shards, and none can be taken away", x.Shards())
	case a.Shards > MaxShards:
		return fmt.Sprintf("a cluster has at most %d shards", MaxShards)
	case x.additions == maxAdditions:
		return fmt.Sprintf("shards were added %d times, and cannot be added again", maxAdditions)
	case x.planner(Conditions{}).candidate(x.Shards()+1, nil, true) == "":
		return "no node can take another shard"
	}
	x.additions++
	for x.Shards() < a.Shards {
		x.addShard(uint64(x.additions) * indexSpan)
	}
	eff.Nodes = true
	return ""
}

// addShard adds a shard whose log begins after the index before.
func (x *transfers) addShard(before uint64) {
	by, group := x.planner(Conditions{}), x.Shards()+1
	var replicas []string
	for len(replicas) < max(by.wantReplicas, 1) {
		server := by.candidate(group, replicas, len(replicas) == 0)
		if server == "" {
			break
		}
		if len(replicas) > 0 && by.preferredLeads[nodeOf(server)] < by.preferredLeads[nodeOf(replicas[0])] {
			replicas = slices.Insert(replicas, 0, server) // the preferred leader
		} else {
			replicas = append(replicas, server)
		}
	}
	x.placement = append(x.placement, Placement{Replicas: replicas, Version: 1, Founders: replicas, Before: before})
}

// applyTransfer begins or ends a transfer. It returns the reason of a refusal, or "". The fence
// number rises with each step, so a shard learns of it before it accepts anything that a node has
// sent after it.
func (x *transfers) applyTransfer(t *shoalpb.Transfer, eff *Effects) string {
	if t.Step != shoalpb.Transfer_STEP_BEGIN {
		if x.activeTransfer == nil || x.activeTransfer.Number != t.Number {
			return fmt.Sprintf("transfer %d is not under way", t.Number)
		}
		if t.Step == shoalpb.Transfer_STEP_DONE {
			x.slots = slices.Clone(x.slots)
			for _, slot := range x.activeTransfer.Slots {
				x.slots[slot] = x.activeTransfer.To
			}
		}
		x.activeTransfer = nil
		x.streams.raiseFenceNumber(eff)
		return ""
	}
	switch {
	case x.activeTransfer != nil:
		return fmt.Sprintf("transfer %d is under way", x.activeTransfer.Number)
	case t.Number != x.lastTransfer+1:
		return fmt.Sprintf("the next transfer is %d, not %d", x.lastTransfer+1, t.Number)
	case t.From == 0 || t.To > x.Shards() || x.Placed(t.From).Before >= x.Placed(t.To).Before:
		return fmt.Sprintf("shard %d cannot get slots of shard %d", t.To, t.From)
	}
	for i, slot := range t.Slots {
		if slot >= Slots || x.slots[slot] != t.From || i > 0 && slot <= t.Slots[i-1] {
			return fmt.Sprintf("slot %d is not one of shard %d", slot, t.From)
		}
	}
	if x.lastTransfer == 0 {
		x.retainedMoves = t.Retained
	}
	x.lastTransfer, x.activeTransfer = t.Number, t
	x.streams.raiseFenceNumber(eff)
	return ""
}
