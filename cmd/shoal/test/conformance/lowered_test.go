package conformance

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestOrderWhileQoSFalls: a subscriber with QoS 0 gets the messages of a publisher in their order, also while
// the last subscriber with QoS 1 in the same shard leaves, so that later messages do not go through the log.
func TestOrderWhileQoSFalls(t *testing.T) {
	if testing.Short() {
		t.Skip("repeats races many times")
	}
	check(t, []rule{
		{"order of QoS 1 while others unsubscribe [MQTT-4.6.0-6]", v311 | durable, func(s *scene) { s.whileQoSChanges(1, false) }},
		{"order of QoS 2 while others unsubscribe [MQTT-4.6.0-6]", v311 | durable, func(s *scene) { s.whileQoSChanges(2, false) }},
	})
}

// TestOrderWhileQoSRises is the same while the first subscriber with QoS 1 comes.
func TestOrderWhileQoSRises(t *testing.T) {
	if testing.Short() {
		t.Skip("repeats races many times")
	}
	check(t, []rule{
		{"order of QoS 1 while others subscribe [MQTT-4.6.0-6]", v311 | durable, func(s *scene) { s.whileQoSChanges(1, true) }},
		{"order of QoS 2 while others subscribe [MQTT-4.6.0-6]", v311 | durable, func(s *scene) { s.whileQoSChanges(2, true) }},
	})
}

func (s *scene) whileQoSChanges(qos packet.QoS, rises bool) {
	s0 := s.connect(s.there, "zero")
	s0.Subscribe(s.topic("t"), 0)
	pub := s.connect(s.here, "p")
	var others []*mqtttest.Client
	for i := range 12 { // so that one is in the same shard
		c := s.connect(s.other, fmt.Sprint("one", i))
		c.AutoAck = true
		others = append(others, c)
	}
	n, last, wrong := 0, -1, 0
	look := func() {
		for _, p := range s0.Ping() {
			if p, ok := p.(*packet.Publish); ok {
				i, _ := strconv.Atoi(string(p.Payload))
				if i < last {
					wrong++
					s.Logf("%d came after %d", i, last)
				}
				last = i
			}
		}
	}
	for range 10 {
		for _, c := range others {
			c.Write(&packet.Subscribe{PacketID: c.NextID(), Subscriptions: []packet.Subscription{{Filter: s.topic("t"), QoS: 1}}})
			for visible := rises; !visible; { // late messages may come before SUBACK
				for _, p := range c.Ping() {
					_, is := p.(*packet.Suback)
					visible = visible || is
				}
			}
		}
		if !rises {
			for _, c := range others {
				c.Write(&packet.Unsubscribe{PacketID: c.NextID(), Filters: []string{s.topic("t")}})
			}
		}
		for range 100 {
			n++
			pub.Write(publish(s.topic("t"), fmt.Sprint(n), qos, pub.NextID()))
			time.Sleep(200 * time.Microsecond)
		}
		for _, p := range pub.Ping() {
			if p, ok := p.(*packet.Ack); ok && p.Type == packet.TypePubrec {
				pub.Write(ack(packet.TypePubrel, p.PacketID))
			}
		}
		for _, c := range others {
			if rises {
				c.Write(&packet.Unsubscribe{PacketID: c.NextID(), Filters: []string{s.topic("t")}})
			}
			for gone := false; !gone; {
				gone = !rises
				for _, p := range c.Ping() {
					_, is := p.(*packet.Unsuback)
					gone = gone || is
				}
			}
		}
		look()
	}
	if wrong > 0 {
		s.Errorf("%d of %d messages came after later ones", wrong, n)
	}
}
