package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestAcknowledgedInBatches: the shard sends a few messages ahead, and goes on when the client was sent some of them. It does
// not wait for acknowledgements: a client may acknowledge nothing before it has got as many messages as it allows. A message
// that expires or is too large for it counts as sent.
func TestAcknowledgedInBatches(t *testing.T) {
	for _, qos := range []packet.QoS{1, 2} {
		n := start(t, func(c *broker.Config) { c.MaxOutputBytes = 10 << 10 })
		sub, _ := n.durable(packet.V5, "s")
		sub.Subscribe("t", qos)
		sub.Disconnect()
		await(t, "the end of the connection", func() bool { return n.metric("shoal_connections") == 0 })
		pub := n.connect(packet.V5, "p")
		const batch, batches = 30, 3
		for i := range batch * batches {
			pub.Publish("t", fmt.Sprint(i, " ", strings.Repeat("x", 5000)), qos)
			if i%5 == 3 {
				pub.Publish("t", strings.Repeat("x", 7000), qos)
			}
		}
		sub, _ = n.durable(packet.V5, "s", mqtttest.ReceiveMaximum(batch), func(p *packet.Connect) { p.MaximumPacketSize = 6000 })
		for i := range batches {
			var ids []uint16
			for j := range batch {
				p := mqtttest.Expect[*packet.Publish](sub)
				if want := fmt.Sprint(i*batch+j, " "); !strings.HasPrefix(string(p.Payload), want) {
					t.Fatalf("message %s is %.5s", want, p.Payload)
				}
				ids = append(ids, p.PacketID)
			}
			answer := func(types ...packet.Type) {
				for _, id := range ids {
					sub.Write(&packet.Ack{Type: types[0], PacketID: id})
				}
				for _, id := range ids[:len(ids)*(len(types)-1)] {
					sub.ExpectAck(types[1], id, packet.CodeSuccess)
				}
			}
			if qos == 1 {
				answer(packet.TypePuback)
				continue
			}
			answer(packet.TypePubrec, packet.TypePubrel)
			answer(packet.TypePubcomp)
		}
		await(t, "the queue to be empty", func() bool { return n.cluster.Queued("s") == 0 })
	}
}
