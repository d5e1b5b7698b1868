package shard

import (
	"maps"
	"slices"
)

// OwnsSlot reports whether the last Fence with slots has given a slot to this shard.
func (x *transfers) OwnsSlot(slot int) bool { return x.slots != nil && hasSlot(x.slots, slot) }

// ArrivingSlots returns the slots of other shards from which this one has got sessions or retained messages in the
// present transfer, ascending.
func (x *transfers) ArrivingSlots() []int {
	if x.arrived == 0 {
		return nil
	}
	has := map[int]bool{}
	for slot := range x.registers.bySlot {
		has[slot] = true
	}
	for client := range x.registry.sessions {
		has[x.cfg.SlotOf(client)] = true
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(has)), x.OwnsSlot)
}
