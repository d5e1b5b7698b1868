package broker_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// inFakeTime runs a test with a node on pipes whose clock stands still while
// anything happens.
func inFakeTime(t *testing.T, test func(t *testing.T, n *node), change ...func(*broker.Config)) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, change...)
		n.piped = true
		n.serve(n.pipes)
		test(t, n)
		n.stop()
	})
}

// closedAfter returns how long it takes until the client's connection ends.
func closedAfter(c *mqtttest.Client) time.Duration {
	start := time.Now()
	for {
		if _, err := c.Receive(time.Hour); err != nil {
			return time.Since(start)
		}
	}
}

// TestKeepAlive: [MQTT-3.1.2-22] within a second; [MQTT-3.2.2-21].
func TestKeepAlive(t *testing.T) {
	for _, c := range []struct {
		v               packet.Version
		asked           uint16
		limit           time.Duration
		closed, atLeast time.Duration
	}{
		{packet.V311, 10, 0, 16 * time.Second, 15 * time.Second},
		{packet.V5, 10, 0, 16 * time.Second, 15 * time.Second},
		{packet.V5, 1, 0, 3 * time.Second, 1500 * time.Millisecond},
		{packet.V5, 600, 0, 901 * time.Second, 900 * time.Second},
		{packet.V5, 600, 20 * time.Second, 31 * time.Second, 30 * time.Second},
		{packet.V5, 0, 20 * time.Second, 31 * time.Second, 30 * time.Second},
		{packet.V311, 600, 20 * time.Second, 901 * time.Second, 900 * time.Second}, // cannot be told
		{packet.V5, 0, 0, time.Hour, time.Hour},                                    // the test's own limit
	} {
		inFakeTime(t, func(t *testing.T, n *node) {
			cl := n.connect(c.v, "c", mqtttest.KeepAlive(c.asked))
			if took := closedAfter(cl); took < c.atLeast || took > c.closed {
				t.Errorf("%+v: closed after %v", c, took)
			}
			cl.Close()
		}, func(config *broker.Config) { config.Client.MaxKeepAlive = c.limit })
	}
}

// TestKeepAliveCode: DISCONNECT 0x8D.
func TestKeepAliveCode(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		c := n.connect(packet.V5, "c", mqtttest.KeepAlive(2))
		c.ExpectDisconnect(packet.CodeKeepAliveTimeout)
	})
}

// TestKeepAliveRenewed: any packet counts.
func TestKeepAliveRenewed(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		c := n.connect(packet.V5, "c", mqtttest.KeepAlive(10))
		for range 20 {
			time.Sleep(14 * time.Second)
			c.Publish("a", "x", 1)
		}
		if took := closedAfter(c); took < 15*time.Second || took > 16*time.Second {
			t.Errorf("closed after %v", took)
		}
	})
}

// TestKeepAliveWhileWeAreSlow: a client that is not read because its publishes
// wait for the cluster is not at fault.
func TestKeepAliveWhileWeAreSlow(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.cluster.Hold(brokertest.Publish)
		c := n.connect(packet.V311, "c", mqtttest.KeepAlive(2))
		c.Write(&packet.Publish{Topic: []byte("a"), QoS: 1, PacketID: 1})
		c.Write(&packet.Publish{Topic: []byte("a"), QoS: 1, PacketID: 2})
		ping := make(chan error)
		go func() { ping <- c.SendRaw([]byte{0xC0, 0}) }()
		time.Sleep(20 * time.Second)
		n.cluster.ReleaseAll(brokertest.Publish)
		c.ExpectAck(packet.TypePuback, 1, 0)
		// The client is read again from here on, so PINGRESP may be the next packet.
		acks, pongs := 0, 0
		for range 2 {
			switch p := c.Next().(type) {
			case *packet.Ack:
				acks++
			case *packet.Pingresp:
				pongs++
			default:
				t.Errorf("got %s", mqtttest.Describe(p))
			}
		}
		if acks != 1 || pongs != 1 {
			t.Errorf("%d PUBACK and %d PINGRESP, want one of each", acks, pongs)
		}
		if err := <-ping; err != nil {
			t.Error(err)
		}
	}, func(c *broker.Config) { c.Client.ReceiveMaximum = 2 })
}

// TestConnectTimeout: a connection that sends no CONNECT, or half of one.
func TestConnectTimeout(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		for _, sent := range []int{0, 5} {
			c := n.dial(packet.V5)
			if sent > 0 {
				c.WriteRaw(connect5[:sent]...)
			}
			if took := closedAfter(c); took < 120*time.Second || took > 121*time.Second {
				t.Errorf("closed after %v", took)
			}
		}
	})
}

// TestMessageExpiry: [MQTT-3.3.2-5] [MQTT-3.3.2-6]: waiting time is deducted,
// and what has expired is not sent, also when it waits in a durable session's
// window.
func TestMessageExpiry(t *testing.T) {
	for _, durable := range []bool{false, true} {
		inFakeTime(t, func(t *testing.T, n *node) {
			sub, options := n.dial(packet.V5), []mqtttest.Option{mqtttest.ID("s"), mqtttest.ReceiveMaximum(1)}
			if durable {
				options = append(options, mqtttest.Expiry(100))
			}
			sub.Connect(options...)
			sub.Subscribe("a", 2)
			pub := n.connect(packet.V5, "p")
			for i, expiry := range []uint32{100, 3, 100} {
				pub.Write(&packet.Publish{Topic: []byte("a"), QoS: 2, PacketID: uint16(i + 1), HasExpiry: true, MessageExpiry: expiry, Payload: []byte{'0' + byte(i)}})
				pub.ExpectAck(packet.TypePubrec, uint16(i+1), 0)
			}
			first := sub.ExpectPublish("a", "0")
			time.Sleep(10 * time.Second)
			sub.Write(&packet.Ack{Type: packet.TypePubrec, PacketID: first.PacketID})
			sub.ExpectAck(packet.TypePubrel, first.PacketID, 0)
			sub.Write(&packet.Ack{Type: packet.TypePubcomp, PacketID: first.PacketID})
			third := sub.ExpectPublish("a", "2")
			if first.MessageExpiry != 100 || third.MessageExpiry != 90 {
				t.Errorf("expiry %d and %d, want 100 and 90", first.MessageExpiry, third.MessageExpiry)
			}
			if here, inShard := n.metric("shoal_messages_dropped_total", "expired"), len(n.cluster.Expired()); int(here)+inShard != 1 {
				t.Errorf("one message has expired; the node counts %v, and its shard %d", here, inShard)
			}
			if got := n.cluster.Expired(); durable && !slices.Equal(got, []uint64{2}) {
				t.Errorf("the shard was told that %v expired", got)
			}
			sub.Close()
			pub.Close()
		})
	}
}

// sendLater returns a channel for packets that c sends as soon as the node reads them: a pipe has no
// buffer.
func sendLater(c *mqtttest.Client) chan<- packet.Packet {
	list := make(chan packet.Packet, 100)
	go func() {
		for p := range list {
			_ = c.Send(p)
		}
	}()
	return list
}

// TestKeepAliveOfSlowReader: a client that reads slowly, but all the time, and acknowledges what it
// has read, is not at fault if the broker does not read from it.
func TestKeepAliveOfSlowReader(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		sub, pub := n.connect(packet.V5, "s", mqtttest.KeepAlive(10)), n.connect(packet.V5, "p")
		sub.Subscribe("a", 1)
		const count = 60
		for range count {
			pub.Publish("a", strings.Repeat("x", 5000), 1)
		}
		acks := sendLater(sub)
		defer close(acks)
		start := time.Now()
		for i := range count {
			p, ok := sub.Next().(*packet.Publish)
			if !ok {
				t.Fatalf("the connection ended after %v and %d messages", time.Since(start), i)
			}
			acks <- ack(packet.TypePuback, p.PacketID)
			time.Sleep(time.Second)
		}
		sub.Close()
		pub.Close()
	}, func(c *broker.Config) { c.MaxOutputBytes = 10_000 })
}
