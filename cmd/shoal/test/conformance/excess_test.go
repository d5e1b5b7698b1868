package conformance

import (
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestPublishLoop: a client writes 10,000 messages before any answer, whatever the Receive Maximum is, as MQTT.js does
// in a loop. All are acknowledged, and come back on its own subscription once and in order.
func TestPublishLoop(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	for _, qos := range []packet.QoS{1, 2} {
		for _, durable := range []bool{false, true} {
			t.Run(fmt.Sprintf("QoS %d durable=%t", qos, durable), func(t *testing.T) {
				onCluster(t, func(t *testing.T, at *site) { publishLoop(at.newScene(t, packet.V5, durable, overTCP), qos, 10_000) })
			})
		}
	}
}

func publishLoop(s *scene, qos packet.QoS, count int) {
	payload := func(i int) string { return fmt.Sprintf("%200d", i) }
	c := s.connect(s.here, "c")
	c.Subscribe(s.topic("a"), qos)
	answers, written := make(chan *packet.Ack, 3*count), make(chan struct{})
	defer func() { close(answers); c.Close(); <-written }()
	go func() {
		defer close(written)
		var burst []byte
		for i := 1; i <= count; i++ {
			burst = publish(s.topic("a"), payload(i), qos, uint16(i)).Append(burst, packet.V5)
		}
		_ = c.SendRaw(burst)
		for a := range answers {
			_ = c.Send(a)
		}
	}()
	for accepted, finished, delivered := 0, 0, 0; finished < count || delivered < count; {
		switch p := c.Next().(type) {
		case *packet.Publish:
			if delivered++; string(p.Payload) != payload(delivered) {
				s.Fatalf("delivery %d is %s", delivered, p.Payload)
			}
			answers <- ack([]packet.Type{1: packet.TypePuback, 2: packet.TypePubrec}[qos], p.PacketID)
		case *packet.Ack:
			if p.Type == packet.TypePuback || p.Type == packet.TypePubrec {
				if accepted++; int(p.PacketID) != accepted {
					s.Fatalf("answer %d is %s", accepted, mqtttest.Describe(p))
				}
			}
			switch {
			case p.Code.Failed():
				s.Fatalf("got %s", mqtttest.Describe(p))
			case p.Type == packet.TypePubrec:
				answers <- ack(packet.TypePubrel, p.PacketID)
			case p.Type == packet.TypePubrel:
				answers <- ack(packet.TypePubcomp, p.PacketID)
			default:
				finished++
			}
		default:
			s.Fatalf("got %s", mqtttest.Describe(p))
		}
	}
}
