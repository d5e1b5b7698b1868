package directory

import (
	"fmt"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file adds shards to a cluster and gives them slots of others. At most one transfer is under
// way. During it the cluster pauses, and the slots still belong to the former shard. Package
// control has the steps; DESIGN.md there says why they are safe.

// indexSpan is by how much the log of a shard begins above those of all shards that were added
// earlier. Connections, and the order of what a session gets, are numbered by the log's index. Slots
// move only to later shards, so these numbers still rise when a session moves. A shard that writes a
// thousand entries each second needs 34 years to use up the span.
const indexSpan = 1 << 40

// maxAdditions keeps the numbers of connections, which contain an index, within 64 bits.
const maxAdditions = 15

// Transfers returns the number of the last transfer of slots, and the one that is under way, or
// nil. It is read-only.
func (m *machine) Transfers() (count uint64, now *shoalpb.Transfer) {
	return m.lastTransfer, m.activeTransfer
}

// Moves returns how many transfers have ended, 0 if retained messages do not move with the slots.
func (m *machine) Moves() uint64 {
	if !m.retainedMoves {
		return 0
	}
	return m.lastTransfer - uint64(boolToInt(m.activeTransfer != nil))
}

// SlotsOf returns the slots of a shard, one bit for each.
func (m *machine) SlotsOf(group uint32) []byte {
	bits := make([]byte, Slots/8)
	for slot, shard := range m.slots {
		if shard == group {
			bits[slot/8] |= 1 << (slot % 8)
		}
	}
	return bits
}

// RetainedParts returns what Parts returns, for the limits of retained messages.
func (m *machine) RetainedParts(group uint32) uint64 {
	if m.retainedMoves {
		return m.Parts(group)
	}
	return uint64(max(m.initialShards, 1))
}

// Parts returns the divisor that turns a limit for all sessions into the limit of one shard. While
// added shards have no slots yet, the other shards keep their larger parts.
func (m *machine) Parts(group uint32) uint64 {
	slots := 0
	for _, shard := range m.slots {
		slots += boolToInt(shard == group)
	}
	if slots == 0 {
		return uint64(max(m.Shards(), 1))
	}
	return uint64(min(int(m.Shards()), (Slots+slots/2)/slots))
}

// PlanTransfer returns the next transfer that makes the shards more equal, with at most this many
// slots. It returns nil if there is none. Slots go from shards to later ones, and those in stay do not
// move.
func (m *machine) PlanTransfer(most int, stay ...uint32) *shoalpb.Transfer {
	if m.activeTransfer != nil || m.Shards() == 0 {
		return nil
	}
	has, canGive := make([]int, m.Shards()+1), make([]bool, m.Shards()+1)
	for slot, shard := range m.slots {
		has[shard]++
		canGive[shard] = canGive[shard] || !slices.Contains(stay, uint32(slot))
	}
	// share returns how many slots a shard should have. The first shards get the remainder of the
	// division.
	share := func(shard uint32) int {
		return Slots/int(m.Shards()) + boolToInt(int(shard) <= Slots%int(m.Shards()))
	}
	for to := uint32(1); to <= m.Shards(); to++ {
		from := uint32(0)
		for shard := uint32(1); shard <= m.Shards(); shard++ {
			if canGive[shard] && m.Placed(shard).Before < m.Placed(to).Before && has[shard]-share(shard) > has[from]-share(from) {
				from = shard
			}
		}
		if n := min(has[from]-share(from), share(to)-has[to], most); from > 0 && n > 0 {
			t := &shoalpb.Transfer{Number: m.lastTransfer + 1, From: from, To: to, Retained: m.retainedMoves || m.lastTransfer == 0}
			for slot := Slots - 1; slot >= 0 && len(t.Slots) < n; slot-- {
				if m.slots[slot] == from && !slices.Contains(stay, uint32(slot)) {
					t.Slots = append(t.Slots, uint32(slot))
				}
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
func (m *machine) applyAddShards(a *shoalpb.AddShards, eff *Effects) string {
	switch {
	case a.Shards == m.Shards():
		return HasShards(a.Shards)
	case a.Shards < m.Shards():
		return fmt.Sprintf("the cluster has %d shards, and none can be taken away", m.Shards())
	case a.Shards > MaxShards:
		return fmt.Sprintf("a cluster has at most %d shards", MaxShards)
	case m.additions == maxAdditions:
		return fmt.Sprintf("shards were added %d times, and cannot be added again", maxAdditions)
	case m.newPlanner(Conditions{}).candidate(m.Shards()+1, nil, true) == "":
		return "no node can take another shard"
	}
	m.additions++
	for m.Shards() < a.Shards {
		m.addShard(uint64(m.additions) * indexSpan)
	}
	eff.Nodes = true
	return ""
}

// addShard adds a shard whose log begins after the index before.
func (m *machine) addShard(before uint64) {
	by, group := m.newPlanner(Conditions{}), m.Shards()+1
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
	m.placement = append(m.placement, Placement{Replicas: replicas, Version: 1, Founders: replicas, Before: before})
}

// applyTransfer begins or ends a transfer. It returns the reason of a refusal, or "". The fence
// number rises with each step, so a shard learns of it before it accepts anything that a node has
// sent after it.
func (m *machine) applyTransfer(t *shoalpb.Transfer, eff *Effects) string {
	if t.Step != shoalpb.Transfer_STEP_BEGIN {
		if m.activeTransfer == nil || m.activeTransfer.Number != t.Number {
			return fmt.Sprintf("transfer %d is not under way", t.Number)
		}
		if t.Step == shoalpb.Transfer_STEP_DONE {
			m.slots = slices.Clone(m.slots)
			for _, slot := range m.activeTransfer.Slots {
				m.slots[slot] = m.activeTransfer.To
			}
		}
		m.activeTransfer = nil
		m.raiseFenceNumber(eff)
		return ""
	}
	switch {
	case m.activeTransfer != nil:
		return fmt.Sprintf("transfer %d is under way", m.activeTransfer.Number)
	case t.Number != m.lastTransfer+1:
		return fmt.Sprintf("the next transfer is %d, not %d", m.lastTransfer+1, t.Number)
	case t.From == 0 || t.To > m.Shards() || m.Placed(t.From).Before >= m.Placed(t.To).Before:
		return fmt.Sprintf("shard %d cannot get slots of shard %d", t.To, t.From)
	}
	for i, slot := range t.Slots {
		if slot >= Slots || m.slots[slot] != t.From || i > 0 && slot <= t.Slots[i-1] {
			return fmt.Sprintf("slot %d is out of order, or does not belong to shard %d", slot, t.From)
		}
	}
	if m.lastTransfer == 0 {
		m.retainedMoves = t.Retained
	}
	for _, n := range m.Nodes() { // what it has matched would go to the former shards of sessions
		m.endGrace(n.Info.Node, eff)
	}
	m.lastTransfer, m.activeTransfer = t.Number, t
	m.raiseFenceNumber(eff)
	return ""
}
