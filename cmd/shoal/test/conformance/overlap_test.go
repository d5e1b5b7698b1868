package conformance

import (
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// expectCopies takes and finishes copies of a message, in any order. Each is described by its identifiers, its QoS, and a star
// for RETAIN 1.
func (s *scene) expectCopies(c *mqtttest.Client, payload string, want ...string) {
	s.Helper()
	var list []*packet.Publish
	var got []string
	for range want {
		p := mqtttest.Expect[*packet.Publish](c)
		slices.Sort(p.SubscriptionIDs)
		text := fmt.Sprintf("%v q%d", p.SubscriptionIDs, p.QoS)
		if p.Retain {
			text += "*"
		}
		if list, got = append(list, p), append(got, text); string(p.Payload) != payload {
			s.Fatalf("got %s, want %q", mqtttest.Describe(p), payload)
		}
	}
	for _, p := range list {
		finish(c, p)
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		s.Errorf("%s: got %q, want %q", payload, got, want)
	}
}

func identify(c *mqtttest.Client, id uint32, s packet.Subscription) {
	c.SubscribeWith(packet.Subscribe{SubscriptionID: id, Subscriptions: []packet.Subscription{s}})
}

func mixedOverlap(s *scene) {
	pub, sub := s.pair()
	identify(sub, 0, packet.Subscription{Filter: s.topic("#"), RetainHandling: 2})
	identify(sub, 0, packet.Subscription{Filter: s.topic("+", "door"), QoS: 1, RetainHandling: 2})
	identify(sub, 1, packet.Subscription{Filter: s.topic("r", "#"), QoS: 2, RetainHandling: 2})
	identify(sub, 2, packet.Subscription{Filter: s.topic("r", "door"), QoS: 1, RetainHandling: 2, RetainAsPublished: true})
	identify(sub, 3, packet.Subscription{Filter: s.shared("r/door"), QoS: 2})
	s.retain(pub, "door", "open", 2)
	s.expectCopies(sub, "open", "[] q1", "[1] q2", "[2] q1*", "[3] q2")
	pub.Publish(s.topic("r", "door"), "ajar", 0)
	s.expectCopies(sub, "ajar", "[] q0", "[1] q0", "[2] q0", "[3] q0")
	device := s.connect(s.other, "device", func(p *packet.Connect) {
		p.Will = &packet.Will{Topic: s.topic("r", "door"), Payload: []byte("gone"), QoS: 2}
	})
	device.Close()
	s.expectCopies(sub, "gone", "[] q1", "[1] q2", "[2] q1", "[3] q2")
	sub.ExpectNothing()
}

func resentCopies(s *scene) {
	pub, sub := s.pair()
	door := s.topic("x", "door")
	identify(sub, 1, packet.Subscription{Filter: s.topic("x", "#"), QoS: 2})
	identify(sub, 2, packet.Subscription{Filter: door, QoS: 2})
	pub.Publish(door, "sent", 2)
	first, second := sub.ExpectPublish(door, "sent"), sub.ExpectPublish(door, "sent")
	sub.Write(ack(packet.TypePubrec, first.PacketID))
	sub.ExpectAck(packet.TypePubrel, first.PacketID, 0)
	sub.Close()
	pub.Publish(door, "queued", 2)

	sub = s.resume(s.other, "s")
	sub.ExpectAck(packet.TypePubrel, first.PacketID, 0)
	if p := sub.ExpectPublish(door, "sent"); p.PacketID != second.PacketID || !p.Dup || !slices.Equal(p.SubscriptionIDs, []uint32{2}) {
		s.Errorf("got %+v, after %+v", p, second)
	}
	s.expectCopies(sub, "queued", "[1] q2", "[2] q2")
	sub.ExpectNothing()
}
