package broker_test

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestManyFiltersShareReads: each read waits twice for the whole cluster, so 500 subscriptions must not need one each. Their
// messages still come in the order of the subscriptions, each with its identifier.
func TestManyFiltersShareReads(t *testing.T) {
	const count = 500
	for _, perPacket := range []int{count, 1} {
		t.Run(fmt.Sprint(perPacket, " filters in a packet"), func(t *testing.T) {
			n := start(t)
			var packets []packet.Packet
			for i := range count {
				n.cluster.SetRetained(retained(fmt.Sprintf("home/%d/state", i), fmt.Sprint(i), 1))
				if i%perPacket == 0 {
					packets = append(packets, &packet.Subscribe{PacketID: uint16(i + 1), SubscriptionID: uint32(i + 1)})
				}
				p := packets[len(packets)-1].(*packet.Subscribe)
				filter := fmt.Sprintf([]string{"home/%d/state", "home/%d/#", "+/%d/+"}[i%3], i)
				p.Subscriptions = append(p.Subscriptions, packet.Subscription{Filter: filter})
			}
			sub := n.connect(packet.V5, "s")
			n.cluster.Hold(brokertest.Retained) // a real read takes longer than all the packets
			sub.Write(packets...)
			for range len(packets) - 1 {
				mqtttest.Expect[*packet.Suback](sub)
			}
			n.cluster.ReleaseAll(brokertest.Retained)
			for i := 0; i < count; {
				if p, ok := sub.Next().(*packet.Publish); ok {
					if string(p.Payload) != fmt.Sprint(i) || !p.Retain || p.SubscriptionIDs[0] != uint32(i-i%perPacket+1) {
						t.Fatalf("message %d is %+v", i, p)
					}
					i++
				}
			}
			if reads := n.cluster.Reads(); reads > 4 {
				t.Errorf("%d reads", reads)
			}
		})
	}
}

// TestPageReadAheadIsNotOlder: a page waits for its turn while its topic gets a newer message, and another subscription ends.
func TestPageReadAheadIsNotOlder(t *testing.T) {
	n := start(t)
	filters := []packet.Subscription{}
	for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
		n.cluster.SetRetained(retained(name, "old", 1))
		filters = append(filters, packet.Subscription{Filter: name, QoS: 1})
	}
	sub := n.connect(packet.V5, "s", mqtttest.ReceiveMaximum(1))
	sub.SubscribeAll(filters...)
	first := sub.ExpectPublish("a", "old")
	await(t, "the other pages", func() bool { return n.metric("shoal_messages_queued") == 1 })
	n.retain(n.connect(packet.V5, "p"), "d", "new", 1)
	sub.Unsubscribe("e")
	sub.AutoAck = true
	sub.Write(&packet.Ack{Type: packet.TypePuback, PacketID: first.PacketID})
	for _, want := range [][2]string{{"b", "old"}, {"d", "new"}, {"c", "old"}, {"f", "old"}} {
		if p := sub.ExpectPublish(want[0], want[1]); !p.Retain {
			t.Errorf("got %s", mqtttest.Describe(p))
		}
	}
	sub.ExpectNothing()
}
