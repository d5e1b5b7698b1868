package scenario_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestQueueComesBeforeFirstAnswer: a device that sleeps as soon as its first packet is answered has its command by then,
// at any node. Without a command it does not wait for one.
func TestQueueComesBeforeFirstAnswer(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.Start(t, 3, "--shards=2")
		wake := func(node int) *mqtttest.Client {
			device := c.Process(node).Dial(packet.V311)
			device.Connect(mqtttest.ID("device"), mqtttest.Resume())
			return device
		}
		device, operator := wake(0), c.Process(0).Dial(packet.V5)
		device.Subscribe("commands", 1)
		device.Disconnect()
		operator.Connect(mqtttest.ID("operator"), mqtttest.KeepAlive(0))
		for _, m := range c.Machines() {
			defer c.Net.Slow(m.Host, 2*time.Millisecond)() // so a shard is further away than the device
		}
		for i := range 18 {
			time.Sleep(time.Second)
			hasCommand := i < 12
			if hasCommand {
				operator.Publish("commands", fmt.Sprint(i), 1)
			}
			device := wake(i % 3)
			begun := time.Now()
			device.Write([]packet.Packet{&packet.Publish{Topic: []byte("reading"), QoS: 1, PacketID: 1}, &packet.Pingreq{}}[i%2])
			if hasCommand {
				m := device.ExpectPublish("commands", fmt.Sprint(i))
				device.Next() // which does not wait for the PUBACK
				device.Write(&packet.Ack{Type: packet.TypePuback, PacketID: m.PacketID})
			} else {
				device.Next()
			}
			if waited := time.Since(begun); waited > 50*time.Millisecond {
				t.Errorf("wake %d: answered after %s", i, waited)
			}
			device.Disconnect()
		}
	})
}

// reply answers each request as Paho for Python does: it keeps 20 answers in flight, and reads as many packets as it has
// unfinished answers before it writes any. It returns how many were unfinished at most.
func reply(t *testing.T, c *mqtttest.Client, total int, work time.Duration) (behind int) {
	const maxInFlight = 20
	for asked, sent, finished := 0, 0, 0; finished < total; {
		var out []packet.Packet
		for i, most := 0, max(asked-finished, 1); i < most; i++ {
			timeout := time.Microsecond
			if i == 0 {
				timeout = time.Minute
			}
			p, err := c.Receive(timeout)
			if err != nil && i == 0 {
				t.Fatalf("after %d requests and %d answers: %v", asked, finished, err)
			} else if err != nil {
				break
			}
			request, isRequest := p.(*packet.Publish)
			if isRequest {
				time.Sleep(work)
				asked++
			} else {
				finished++
			}
			if sent < asked && sent-finished < maxInFlight {
				sent++
				out = append(out, &packet.Publish{Topic: []byte("answers"), QoS: 1, PacketID: uint16(sent)})
			}
			if isRequest {
				out = append(out, &packet.Ack{Type: packet.TypePuback, PacketID: request.PacketID})
			}
			behind = max(behind, asked-finished)
		}
		if len(out) > 0 {
			c.Write(out...)
		}
	}
	return behind
}

// TestRepliesKeepPace: the PUBACKs for a client's answers do not wait behind more and more requests.
func TestRepliesKeepPace(t *testing.T) {
	skipIfShort(t)
	for _, work := range []time.Duration{time.Millisecond, 5 * time.Millisecond, 50 * time.Millisecond} {
		for _, expiry := range []uint32{0, 3600} {
			t.Run(fmt.Sprint(work, ", expiry ", expiry), func(t *testing.T) {
				worldtest.Run(t, func(t *testing.T) {
					const total = 600
					p := startNode(t)
					store, responder, asker := p.Dial(packet.V5), p.Dial(packet.V5), p.Dial(packet.V5)
					store.Connect(mqtttest.ID("store"), mqtttest.Expiry(3600))
					store.Subscribe("answers", 1)
					store.Disconnect()
					responder.Connect(mqtttest.ID("responder"), mqtttest.Expiry(expiry))
					responder.Subscribe("requests", 1)
					asker.Connect(mqtttest.ID("asker"))
					for i := range total {
						asker.Write(&packet.Publish{Topic: []byte("requests"), QoS: 1, PacketID: uint16(i + 1)})
					}
					if behind := reply(t, responder, total, work); behind > 60 {
						t.Errorf("%d answers waited", behind)
					}
				})
			})
		}
	}
}
