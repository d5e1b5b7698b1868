package broker_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestShortOfMemoryWithoutAcks: clients of durable sessions that read their messages and acknowledge none
// do not fill the memory for ever, so that nobody else can connect.
func TestShortOfMemoryWithoutAcks(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	synctest.Test(t, func(t *testing.T) {
		var of atomic.Pointer[node]
		n := startPiped(t, func(c *broker.Config) {
			c.MemoryLimit = 16 << 20
			c.MemoryUsed = func() (bytes, held, cycles uint64) {
				if n := of.Load(); n != nil {
					held = uint64(n.metric("shoal_memory_held_bytes"))
				}
				return held, held, 0
			}
		})
		of.Store(n)
		for i := range 50 {
			id := fmt.Sprint("c", i)
			c, _ := n.durable(packet.V5, id, mqtttest.ReceiveMaximum(100))
			for range 100 { // of larger ones, only the shard keeps the payload
				n.cluster.Give(id, session.Delivery{QoS: 1, Message: &shoalpb.Message{Topic: "a", Payload: make([]byte, 4000), Qos: 1}})
				mqtttest.Expect[*packet.Publish](c)
			}
		}
		for end := time.Now().Add(mqtttest.Timeout); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
			if n.metric("shoal_memory_clients_closed_total") > 0 && n.metric("shoal_memory_level") == 0 {
				n.connect(packet.V5, "new")
				return
			}
		}
		t.Errorf("%v bytes are held, level %v, %v clients were closed", n.metric("shoal_memory_held_bytes"), n.metric("shoal_memory_level"), n.metric("shoal_memory_clients_closed_total"))
		if ack := n.dial(packet.V5).TryConnect(mqtttest.ID("new")); ack.Code != 0 {
			t.Errorf("a new client gets %v", ack.Code)
		}
	})
}
