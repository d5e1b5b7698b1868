package outbound

import (
	"sync/atomic"

	"github.com/shoalmq/shoal/cluster/directory"
)

// slotTable says which shard has the sessions of each slot of Client Identifiers. It changes only at the
// end of a pause. Safe for concurrent use.
type slotTable struct {
	shards atomic.Pointer[[directory.Slots]uint32]
}

func (t *slotTable) shardOf(slot uint16) uint32 {
	if shards := t.shards.Load(); shards != nil {
		return shards[slot]
	}
	return 0
}

func (t *slotTable) shardOfClient(client string) uint32 { return t.shardOf(SlotOf(client)) }

// ShardOf returns the shard of a slot of Client Identifiers, 0 if it is not known yet.
func (p *Streams) ShardOf(slot uint16) uint32 { return p.slots.shardOf(slot) }

// SlotOf returns the slot of a client.
func SlotOf(client string) uint16 { return uint16(directory.Slot(client)) }
