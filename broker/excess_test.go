package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// receiveMaximum is the default.
const receiveMaximum = 1024

// burstOf returns count PUBLISH packets whose payloads are their Packet Identifiers, padded to size.
func burstOf(count, size int, qos func(id int) packet.QoS) (all []byte) {
	for id := 1; id <= count; id++ {
		all = publish("a", fmt.Sprintf("%*d", size, id), qos(id), uint16(id)).Append(all, packet.V5)
	}
	return all
}

func always(qos packet.QoS) func(int) packet.QoS { return func(int) packet.QoS { return qos } }

func (n *node) publisher(durable bool) *mqtttest.Client {
	if !durable {
		return n.connect(packet.V5, "p")
	}
	c, _ := n.durable(packet.V5, "p")
	return c
}

// expectRouted checks that the cluster has got the first count messages of burstOf, in order.
func (n *node) expectRouted(count int) {
	n.t.Helper()
	got := n.cluster.Messages()
	if len(got) != count {
		n.t.Fatalf("%d messages are routed, want %d", len(got), count)
	}
	for i, m := range got {
		if payload := strings.TrimSpace(string(m.Payload)); payload != fmt.Sprint(i+1) {
			n.t.Fatalf("message %d is %s", i+1, payload)
		}
	}
}

// TestExcessWaits: publishes beyond the default Receive Maximum wait in order, with QoS 0 behind them, while
// acknowledgements, PUBREL and PINGREQ pass.
func TestExcessWaits(t *testing.T) {
	for _, durable := range []bool{false, true} {
		t.Run(fmt.Sprint("durable=", durable), func(t *testing.T) {
			n := start(t)
			c := n.publisher(durable)
			c.WriteRaw(burstOf(receiveMaximum+3, 1, func(id int) packet.QoS { return []packet.QoS{2, 2, 0, 2}[max(id-receiveMaximum, 0)] })...)
			for id := range uint16(receiveMaximum) {
				c.ExpectAck(packet.TypePubrec, id+1, 0)
			}
			c.Write(publish("a", "1", 2, 1)) // a repeat waits its turn too
			c.Write(&packet.Pingreq{})
			mqtttest.Expect[*packet.Pingresp](c)
			c.ExpectNothing()
			if got := n.metric("shoal_messages_received_total"); got != receiveMaximum {
				t.Errorf("%v messages are handled", got)
			}
			c.Write(ack(packet.TypePubrel, 7))
			c.ExpectAck(packet.TypePubcomp, 7, 0)
			c.ExpectAck(packet.TypePubrec, receiveMaximum+1, 0)
			c.ExpectNothing()
			c.Write(ack(packet.TypePubrel, 8))
			c.ExpectAck(packet.TypePubcomp, 8, 0)
			c.ExpectAck(packet.TypePubrec, receiveMaximum+3, 0)
			c.ExpectAck(packet.TypePubrec, 1, 0)
			if got := n.metric("shoal_messages_received_total", "0"); got != 1 {
				t.Errorf("%v messages of QoS 0 are handled", got)
			}
			n.forgetAll(c)
		})
	}
}

// TestBurstBeyondReceiveMaximum: a client writes all its messages before it answers anything, as MQTT.js does in a loop.
// All are routed and acknowledged in order, and the client gets them back on its own subscription.
func TestBurstBeyondReceiveMaximum(t *testing.T) {
	for name, test := range map[string]struct {
		count, size int
		qos         func(int) packet.QoS
	}{
		"QoS 1":              {3000, 1, always(1)},
		"QoS 2":              {3000, 1, always(2)},
		"both":               {3000, 1, func(id int) packet.QoS { return packet.QoS(1 + id%2) }},
		"QoS 2, above 8 MiB": {2200, 8 << 10, always(2)},
	} {
		for _, durable := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s durable=%t", name, durable), func(t *testing.T) {
				n := start(t)
				n.broker.SetBurstPatience(mqtttest.Timeout)
				c := n.publisher(durable)
				c.Subscribe("a", 1)
				n.hold(brokertest.Publish, brokertest.Received)
				answers := make(chan *packet.Ack, 2*test.count)
				defer close(answers)
				go func() {
					_ = c.SendRaw(burstOf(test.count, test.size, test.qos))
					for a := range answers {
						_ = c.Send(a)
					}
				}()
				await(t, "all are read", func() bool { return n.metric("shoal_packets_received_total", "publish") == float64(test.count) })
				if got := n.metric("shoal_messages_received_total"); got > receiveMaximum {
					t.Errorf("%v messages are under way", got)
				}
				n.release(brokertest.Publish, brokertest.Received)
				last := map[packet.Type]uint16{}
				for finished, delivered := 0, 0; finished < test.count || delivered < test.count; {
					switch p := c.Next().(type) {
					case *packet.Publish:
						if delivered++; strings.TrimSpace(string(p.Payload)) != fmt.Sprint(delivered) {
							t.Fatalf("delivery %d is %s", delivered, strings.TrimSpace(string(p.Payload)))
						}
						answers <- ack(packet.TypePuback, p.PacketID)
					case *packet.Ack:
						if p.Code.Failed() || p.PacketID <= last[p.Type] {
							t.Fatalf("got %s after %d", mqtttest.Describe(p), last[p.Type])
						}
						if last[p.Type] = p.PacketID; p.Type == packet.TypePubrec {
							answers <- ack(packet.TypePubrel, p.PacketID)
						} else {
							finished++
						}
					default:
						t.Fatalf("got %s", mqtttest.Describe(p))
					}
				}
				n.expectRouted(test.count)
				n.forgetAll(c)
			})
		}
	}
}

// TestAcknowledgementPassesExcess: while its own messages wait, a client still makes room for its deliveries.
func TestAcknowledgementPassesExcess(t *testing.T) {
	n := start(t)
	c, other := n.connect(packet.V5, "p", mqtttest.ReceiveMaximum(1)), n.connect(packet.V5, "other")
	c.Subscribe("b", 1)
	other.Publish("b", "1", 1)
	other.Publish("b", "2", 1)
	first := mqtttest.Expect[*packet.Publish](c)
	n.hold(brokertest.Publish)
	c.WriteRaw(slices.Concat(burstOf(receiveMaximum+2200, 4<<10, always(1)), ack(packet.TypePuback, first.PacketID).Append(nil, packet.V5))...)
	if second := mqtttest.Expect[*packet.Publish](c); string(second.Payload) != "2" {
		t.Errorf("got %s", mqtttest.Describe(second))
	}
	n.release(brokertest.Publish)
	n.forgetAll(c, other)
}

// TestExcessIsBounded: beyond the bound, a client is not read while its messages finish by themselves. One that
// completes no exchange of QoS 2 is disconnected.
func TestExcessIsBounded(t *testing.T) {
	const count, size, bound = 8000, 1000, 2 << 20
	for _, qos := range []packet.QoS{1, 2} {
		n := startPiped(t, func(c *broker.Config) { c.MaxUnfinishedBytes = bound })
		n.hold(brokertest.Publish)
		c := n.connect(packet.V5, "p")
		go func() { _ = c.SendRaw(burstOf(count, size, always(qos))) }()
		if qos == 2 {
			c.ExpectDisconnect(packet.CodeReceiveMaximumExceeded)
			n.expectRouted(receiveMaximum)
			n.release(brokertest.Publish)
			n.forgetAll(c)
			continue
		}
		await(t, "the bound", func() bool { return n.metric("shoal_memory_held_bytes", "incoming") > bound })
		time.Sleep(100 * time.Millisecond) // a PINGREQ would not be read
		if got := n.metric("shoal_received_bytes_total"); got > 2*bound {
			t.Errorf("%v bytes were read", got)
		}
		n.release(brokertest.Publish)
		for id := range uint16(count) {
			c.ExpectAck(packet.TypePuback, id+1, 0)
		}
		n.expectRouted(count)
		n.forgetAll(c)
	}
}

// TestExcessOutlivesConnection: what has been read takes effect, and so does DISCONNECT behind it.
func TestExcessOutlivesConnection(t *testing.T) {
	n := start(t)
	c := n.publisher(true)
	c.WriteRaw(burstOf(receiveMaximum+10, 1, always(2))...)
	c.Write(&packet.Disconnect{})
	await(t, "DISCONNECT", func() bool { return n.metric("shoal_packets_received_total", "disconnect") == 1 })
	c.Close()
	await(t, "the session's end", func() bool { return len(n.cluster.Closes()) == 1 })
	if got := n.cluster.Closes()[0]; !got.DiscardWill {
		t.Errorf("close %+v", got)
	}
	n.expectRouted(receiveMaximum + 10)
}

// TestConfiguredReceiveMaximumIsEnforced: also if it has the default's value, and only for the user that has it.
func TestConfiguredReceiveMaximumIsEnforced(t *testing.T) {
	n := start(t, func(c *broker.Config) {
		c.Authenticator = answerByName{}
		c.Users = map[string]*admission.UserLimits{"strict": {Each: admission.Limits{ReceiveMaximum: receiveMaximum}}}
	})
	for _, user := range []string{"strict", "other"} {
		c := n.connect(packet.V5, user, func(p *packet.Connect) { p.HasUsername, p.Username = true, user })
		c.WriteRaw(burstOf(receiveMaximum, 1, always(2))...)
		for range receiveMaximum {
			mqtttest.Expect[*packet.Ack](c)
		}
		if c.Write(publish("a", "x", 1, 2000), &packet.Pingreq{}); user == "strict" {
			c.ExpectDisconnect(packet.CodeReceiveMaximumExceeded)
		} else {
			mqtttest.Expect[*packet.Pingresp](c)
		}
		c.Close()
	}
}
