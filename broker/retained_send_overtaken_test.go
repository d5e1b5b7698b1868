package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestRetainedQoS0IsNotOvertaken: while the client of a durable session does not read, its retained messages of
// QoS 0 wait for room in the output. A newer message of one of their topics, with QoS 1, must come after
// them. Otherwise the client keeps the older value for ever.
func TestRetainedQoS0IsNotOvertaken(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.MaxOutputBytes = 10 << 10 })
	long := strings.Repeat("x", 1000)
	for i := range 50 {
		n.cluster.SetRetained(retained(fmt.Sprintf("t/%03d", i), "old"+long, 0))
	}
	n.piped = true
	sub, _ := n.durable(packet.V5, "s")
	n.piped = false
	pub := n.connect(packet.V5, "p")
	sub.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "t/+", QoS: 1}}})
	await(t, "the output to be full", func() bool { return n.metric("shoal_messages_delivered_total") >= 10 })
	pub.Publish("t/040", "new", 1)
	sub.AutoAck = true
	last, count := map[string]string{}, 0
	for count < 51 {
		if p, ok := sub.Next().(*packet.Publish); ok {
			last[string(p.Topic)] = string(p.Payload)
			count++
		}
	}
	if got := last["t/040"]; got != "new" {
		t.Errorf("the client keeps %.3q, and the newest message is %q", got, "new")
	}
}

// TestRetainedQoS0ComesWithTheNextConnection: the client of a durable session reads some of its retained messages
// and disconnects. Its next connection gets those of QoS 0 that were not sent, also if there are some with QoS 1
// behind them.
func TestRetainedQoS0ComesWithTheNextConnection(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.MaxOutputBytes = 10 << 10 })
	long := strings.Repeat("x", 1000)
	for i := range 50 {
		n.cluster.SetRetained(retained(fmt.Sprintf("t/%03d", i), long, 0))
	}
	n.cluster.SetRetained(retained("t/050", long, 1), retained("t/051", long, 1))
	n.piped = true
	sub, _ := n.durable(packet.V5, "s")
	sub.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "t/+", QoS: 1}}})
	await(t, "the output to be full", func() bool { return n.metric("shoal_messages_delivered_total") >= 10 })
	sub.Close()
	await(t, "the end of the connection", func() bool { return n.metric("shoal_connections") == 0 })
	sent := int(n.metric("shoal_messages_delivered_total"))
	sub, _ = n.durable(packet.V5, "s")
	sub.AutoAck = true
	count := 0
	for last := ""; last != "t/051"; count++ {
		last = string(sub.Next().(*packet.Publish).Topic)
	}
	if count < 52-sent {
		t.Errorf("%d of 52 messages were sent, and the next connection gets %d", sent, count)
	}
}

// TestRetainedQoS0IsCounted: retained messages of QoS 0 that wait for a client which does not read are memory that its
// connection holds.
func TestRetainedQoS0IsCounted(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.MaxOutputBytes = 10 << 10 })
	long := strings.Repeat("x", 10_000)
	for i := range 50 {
		n.cluster.SetRetained(retained(fmt.Sprintf("t/%03d", i), long, 0))
	}
	n.piped = true
	sub, _ := n.durable(packet.V5, "s")
	sub.Write(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: "t/+", QoS: 1}}})
	await(t, "the waiting messages to be counted", func() bool { return n.metric("shoal_memory_held_bytes", "queue") > 50_000 })
	for range 51 { // with SUBACK
		sub.Next()
	}
	await(t, "the memory to be free", func() bool { return n.metric("shoal_memory_held_bytes", "queue") == 0 })
}
