package scenario_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// flooded returns a client without Receive Maximum for which many messages wait.
func flooded(n *node, v packet.Version, persistent bool, count int) *mqtttest.Client {
	name, sub, pub := fmt.Sprint(time.Now().UnixNano()), n.Dial(v), n.Dial(packet.V311)
	sub.Connect(mqtttest.ID(name), func(p *packet.Connect) {
		if p.CleanStart = !persistent; persistent && v == packet.V5 {
			mqtttest.Expiry(100)(p)
		}
	})
	sub.Subscribe(name, 1)
	pub.Connect()
	var all []packet.Packet
	for range count {
		all = append(all, &packet.Publish{Topic: []byte(name), QoS: 1, PacketID: pub.NextID()})
	}
	pub.Write(all...)
	return sub
}

// TestBusyClientGetsPingresp: a client that handles one message after the other finds PINGRESP behind few of them.
func TestBusyClientGetsPingresp(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNode(t)
		for i := range 8 {
			v, persistent, each := []packet.Version{packet.V311, packet.V5}[i%2], i/2%2 == 0, []time.Duration{5 * time.Millisecond, 100 * time.Millisecond}[i/4]
			count := int(8 * time.Second / each)
			sub, asked := flooded(n, v, persistent, count), time.Now()
			for sub.Write(&packet.Pingreq{}); count > 0; {
				if p, ok := sub.Next().(*packet.Publish); ok {
					time.Sleep(each)
					sub.Write(&packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
					count--
				} else {
					asked = time.Now()
					sub.Write(&packet.Pingreq{})
				}
				if time.Since(asked) > 5*time.Second {
					t.Fatalf("%v, persistent %v, %v for each message: no PINGRESP", v, persistent, each)
				}
			}
		}
	})
}

// TestWindowGrowsForBatches: a client that acknowledges only whole batches gets them, and waits only for the first.
func TestWindowGrowsForBatches(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNode(t)
		for v, batch := range map[packet.Version]int{packet.V311: 100, packet.V5: 1000} {
			sub := flooded(n, v, true, 5*batch)
			for round := range 5 {
				var acks []packet.Packet
				began := time.Now()
				for range batch {
					acks = append(acks, &packet.Ack{Type: packet.TypePuback, PacketID: mqtttest.Expect[*packet.Publish](sub).PacketID})
				}
				if took := time.Since(began); took > 4*time.Second || round > 0 && took >= 500*time.Millisecond {
					t.Errorf("%v: batch %d takes %v", v, round, took)
				}
				time.Sleep(300 * time.Millisecond)
				sub.Write(acks...)
			}
		}
	})
}

// TestBlockedPublisherGetsPingresp: also if it has more in flight than the node reads.
func TestBlockedPublisherGetsPingresp(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		n := startNode(t, "--queue-overflow=block", "--max-queued-messages=1")
		sub := n.Dial(packet.V311)
		sub.Connect(mqtttest.ID("away"), mqtttest.Resume())
		sub.Subscribe("t", 1)
		sub.Disconnect()
		first := n.Dial(packet.V5)
		first.Connect()
		first.Publish("t", "fills the queue", 1)
		time.Sleep(time.Second)
		for _, size := range []int{100_000, 600_000} {
			pub := n.Dial(packet.V311)
			pub.Connect(mqtttest.KeepAlive(5))
			go func() {
				var err error
				for id := uint16(1); id <= 20 && err == nil; id++ {
					err = pub.Send(&packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: id, Payload: make([]byte, size)})
				}
				for err == nil && worldtest.Pause(t.Context(), 4*time.Second) {
					err = pub.Send(&packet.Pingreq{})
				}
			}()
			for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
				p, err := pub.Receive(5 * time.Second)
				if _, ok := p.(*packet.Pingresp); !ok {
					t.Fatalf("with messages of %d bytes: %v, %v", size, p, err)
				}
			}
		}
	})
}
