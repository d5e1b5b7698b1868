package broker

import (
	"cmp"
	"time"

	"github.com/shoalmq/shoal/broker/history"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Erase removes erased messages from the queues of this node's transient sessions. Shards see to those of durable ones.
func (b *Broker) Erase(e *shoalpb.Erasure) {
	selects := func(m *shoalpb.Message, age time.Duration) bool {
		return history.ErasedBy(e, m.Topic) >= 0 && e.HasTime(cmp.Or(m.ReceivedUs, uint64(time.Now().Add(-age).UnixMicro())))
	}
	for _, c := range b.connections() {
		c.io.Lock()
		c.turn().Erase(selects)
		c.unlock()
	}
}
