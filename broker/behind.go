package broker

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/packet"
)

// This file disconnects the transient sessions that are too far behind, so that they neither have gaps nor hold publishers
// back. See internal/flowcontrol/DESIGN.md.

const (
	reasonQueueOverflows  = "the client is too far behind: its queue has filled the memory that one clean session may take"
	reasonFurthestBehind  = "the client is too far behind: the queues of clean sessions have filled their memory"
	reasonBlocksInSilence = "the client is too far behind: its full queue has made publishers wait for 30 s, and it has acknowledged nothing"
)

func tooFarBehind(text string) closeReason {
	return closeReason{code: packet.CodeQuotaExceeded, notify: true, text: text, isTooFarBehind: true}
}

// reportTooFarBehind logs and records the messages that were lost with the connection. Locked.
func (c *conn) reportTooFarBehind(lost int) {
	b, client := c.broker, c.accepted.clientID
	if b.lossLogGate.allow(b.metrics.clock(), lossLogInterval) {
		b.log.Warn("a subscriber loses messages: "+event.LostBehind, "client", client, "messages", lost,
			"remedy", "make the client faster, or give it a persistent session")
	}
	b.config.Events.Note(event.Event{Kind: event.Drop, Client: client, Reason: event.LostBehind, Count: uint64(lost)})
}

// oversizeBudget returns how much the oversized queues of all clients that are behind may take. It leaves a quarter of
// the memory for bursts to the clients that keep up. If the node is short of memory, it is too little to be the cause.
func (b *Broker) oversizeBudget() int {
	all := burstClients * b.burstBytes()
	if b.memory.IsShort(memory.RefuseConnects) {
		return all / 8
	}
	return all - all/4
}

// closeFurthestBehind disconnects clients until the oversized queues of the others fit into their budget. Those go first
// that have held most memory for longest. A queue whose messages leave within the patience for bursts does not count.
func (b *Broker) closeFurthestBehind(tracked map[*conn]*backlogTracker) {
	if _, isScarce := b.burstMemory(); !isScarce {
		return
	}
	type laggard struct {
		conn   *conn
		bytes  int
		weight float64
	}
	var all []laggard
	excess, patience := -b.oversizeBudget(), time.Duration(b.burstStallTimeout.Load())
	for c := range tracked {
		c.io.Lock()
		bytes, behind := c.turn().Oversize()
		c.unlock()
		if behind >= patience {
			all, excess = append(all, laggard{c, bytes, float64(bytes) * behind.Seconds()}), excess+bytes
		}
	}
	slices.SortFunc(all, func(x, y laggard) int { return cmp.Compare(y.weight, x.weight) })
	for i := 0; excess > 0; i++ {
		all[i].conn.close(tooFarBehind(reasonFurthestBehind))
		excess -= all[i].bytes
	}
}
