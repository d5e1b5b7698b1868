package shard

import (
	"maps"
	"slices"
)

// OwnsSlot reports whether the last Fence with slots has given a slot to this shard.
func (m *machine) OwnsSlot(slot int) bool { return m.slots != nil && hasSlot(m.slots, slot) }

// ArrivingSlots returns the slots of other shards from which this one has got sessions or retained messages in the
// present transfer, ascending.
func (m *machine) ArrivingSlots() []int {
	if m.arrivedPages == 0 {
		return nil
	}
	has := map[int]bool{}
	for slot := range m.retained.bySlot {
		has[slot] = true
	}
	for client := range m.sessions.byClient {
		has[m.cfg.SlotOf(client)] = true
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(has)), m.OwnsSlot)
}
