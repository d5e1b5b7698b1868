package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/transport"
)

// burstMemory reports whether a connection may hold more than its usual limits, and whether half of the memory for that is gone.
func (b *Broker) burstMemory() (has, isScarce bool) {
	if b.memory.IsShort(memory.RefuseConnects) {
		return false, true
	}
	held, all := b.ledger[memory.Output].Load()+b.ledger[memory.Queue].Load(), int64(burstClients*b.burstBytes())
	return held < all, held >= all/2
}

func (b *Broker) hasBurstMemory() bool {
	has, _ := b.burstMemory()
	return has
}

// readAheadBytes bounds the pending packets of a client whose PUBRELs or acknowledgements are behind them.
func (b *Broker) readAheadBytes() int {
	usual := max(b.config.MaxUnfinishedBytes, maxPendingBytes)
	if !b.inputGrows || b.ledger[memory.Incoming].Load() >= int64(burstClients*b.burstBytes()) || b.memory.IsShort(memory.RefuseConnects) {
		return usual
	}
	return max(usual, b.burstBytes())
}

// describeBurst says how much may wait for the client beyond its usual limits. Locked.
func (c *conn) describeBurst(burst *delivery.Burst) {
	b := c.broker
	burst.Bytes, burst.Patience = b.burstBytes(), time.Duration(b.burstStallTimeout.Load())
	burst.HasMemory, burst.IsScarce = b.burstMemory()
	burst.OutputGrows, burst.Tracked = b.outputGrows, c.backlogTracked
	if stuck := c.io.Stuck.Load(); stuck != 0 {
		burst.Stuck = time.Since(transport.At(stuck))
	}
}
