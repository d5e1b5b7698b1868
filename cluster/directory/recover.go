package directory

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// checkRecoveredShards returns what is wrong with the shards and slots of a Recover, or "".
func (x *transfers) checkRecoveredShards(r *shoalpb.Recover) string {
	shards := x.Shards() + uint32(len(r.Added))
	if shards > MaxShards || r.Slots != nil && (len(r.Slots) != Slots || slices.Min(r.Slots) == 0 || slices.Max(r.Slots) > shards) {
		return "the slots of the recovery do not fit its shards"
	}
	return ""
}

// adoptRecoveredShards records the added shards and the slots that a recovery has read from the shards
// themselves. The caller places the added shards.
func (x *transfers) adoptRecoveredShards(r *shoalpb.Recover) {
	for _, last := range r.Added {
		addition := last / indexSpan
		x.additions = max(x.additions, uint32(addition))
		x.placement = append(x.placement, Placement{Version: 1, Before: addition * indexSpan})
	}
	if r.Slots == nil {
		return
	}
	x.slots, x.retainedMoves = slices.Clone(r.Slots), x.retainedMoves || x.lastTransfer == 0
	x.lastTransfer = max(x.lastTransfer, r.Transfers, 1) // shards are told their slots only after a transfer
}
