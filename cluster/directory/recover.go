package directory

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// checkRecoveredShards returns what is wrong with the shards and slots of a Recover, or "".
func (m *machine) checkRecoveredShards(r *shoalpb.Recover) string {
	shards := m.Shards() + uint32(len(r.Added))
	if shards > MaxShards || r.Slots != nil && (len(r.Slots) != Slots || slices.Min(r.Slots) == 0 || slices.Max(r.Slots) > shards) {
		return "the recovery has too many shards, or slots that do not match its shards"
	}
	return ""
}

// adoptRecoveredShards records the added shards and the slots that a recovery has read from the shards
// themselves. The caller places the added shards.
func (m *machine) adoptRecoveredShards(r *shoalpb.Recover) {
	for _, last := range r.Added {
		addition := last / indexSpan
		m.additions = max(m.additions, uint32(addition))
		m.placement = append(m.placement, Placement{Version: 1, Before: addition * indexSpan})
	}
	if r.Slots == nil {
		return
	}
	m.slots, m.retainedMoves = slices.Clone(r.Slots), m.retainedMoves || m.lastTransfer == 0
	m.lastTransfer = max(m.lastTransfer, r.Transfers, 1) // shards are told their slots only after a transfer
}
