package broker_test

import (
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestRestoredSession: after a restore the client may still hold any Packet Identifier. Each is released before a
// new QoS 2 message uses it. It is not for a message of the backup or a repeat, which the client has to recognise.
func TestRestoredSession(t *testing.T) {
	versions(t, func(t *testing.T, n *node, v packet.Version) {
		sub, _ := n.durable(v, "s")
		sub.Subscribe("a", 2)
		sub.Close()
		n.awaitConnections(0)
		pub := n.connect(v, "p")
		pub.Publish("a", "old", 2)
		n.cluster.SetRestored("s", 2)
		pub.Publish("a", "new", 2)
		pub.Publish("a", "one", 1)

		sub, _ = n.durable(v, "s")
		sub.ExpectPublish("a", "old")
		sub.ExpectAck(packet.TypePubrel, 2, 0)
		if p := sub.ExpectPublish("a", "new"); p.PacketID != 2 {
			t.Errorf("the message has the identifier %d", p.PacketID)
		}
		sub.ExpectPublish("a", "one")
		sub.Write(ack(packet.TypePubcomp, 2)) // it does not finish the new message
		sub.ExpectNothing()
		sub.Close()
		n.awaitConnections(1)

		sub, _ = n.durable(v, "s")
		for _, payload := range []string{"old", "new", "one"} {
			sub.ExpectPublish("a", payload)
		}
		sub.Write(ack(packet.TypePubrec, 2))
		sub.ExpectAck(packet.TypePubrel, 2, 0)
	})
}
