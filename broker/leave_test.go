package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// TestPublishThenDisconnect: what a client has published before DISCONNECT is
// with the Link before its session hears of the end, although the client has gone
// and nothing is settled; the answers are not sent behind DISCONNECT, and the Will is
// discarded.
func TestPublishThenDisconnect(t *testing.T) {
	publishers(t, func(t *testing.T, n *node, pub *mqtttest.Client, durable bool) {
		ops := []brokertest.Op{brokertest.Publish, brokertest.Received}
		for _, op := range ops {
			n.cluster.Hold(op)
		}
		closes := len(n.cluster.Closes())
		pub.Write(publish("a", "1", 1, 1), publish("a", "2", 2, 2), &packet.Disconnect{}, publish("a", "3", 1, 3))
		if durable {
			pub.Close()
		} else {
			pub.ExpectClosed()
		}
		n.awaitConnections(0)
		if got := n.cluster.Closes()[closes:]; len(got) != 1 || !got[0].DiscardWill {
			t.Errorf("closes %+v", got)
		}
		if got := n.cluster.Messages(); string(got[len(got)-1].Payload) != "2" {
			t.Errorf("the last message is %q", got[len(got)-1].Payload)
		}
		for _, op := range ops {
			n.cluster.ReleaseAll(op)
		}
	})
}

// TestTakeoverOfOneThatLeaves: whatever else ends the connection meanwhile, it
// has left with DISCONNECT.
func TestTakeoverOfOneThatLeaves(t *testing.T) {
	n := start(t)
	n.cluster.Hold(brokertest.Publish)
	pub := n.connect(packet.V5, "p")
	pub.Write(publish("a", "1", 1, 1), &packet.Disconnect{})
	await(t, "DISCONNECT", func() bool { return n.metric("shoal_packets_received_total", "disconnect") == 1 })
	n.connect(packet.V5, "p").ExpectNothing()
	pub.ExpectClosed()
	n.awaitConnections(1)
	if got := n.cluster.Closes(); len(got) != 1 || !got[0].DiscardWill {
		t.Errorf("closes %+v", got)
	}
	n.cluster.ReleaseAll(brokertest.Publish)
}

// TestLeaveBehindSubscribe: a client that sends DISCONNECT and closes the connection has not lost
// it, though DISCONNECT still waits for SUBSCRIBE.
func TestLeaveBehindSubscribe(t *testing.T) {
	events := event.New("a")
	n := start(t, func(c *broker.Config) { c.Events = events })
	n.hold(subscriptionOps...)
	c := n.connect(packet.V5, "c")
	c.Write(subscribe("a", 1, 1), &packet.Disconnect{})
	c.Close()
	await(t, "the end", func() bool { return len(events.Recent(event.Filter{Client: "c"})) > 0 })
	if got := events.Recent(event.Filter{Client: "c"}); got[0].Reason != "client disconnected" {
		t.Errorf("got %+v", got)
	}
	n.release(subscriptionOps...)
	n.awaitConnections(0)
}

// TestLeaveBehindUnanswered: DISCONNECT counts though the SUBSCRIBE before it is not answered in time, or
// the node loses its lease meanwhile. Otherwise the Will would be published.
func TestLeaveBehindUnanswered(t *testing.T) {
	t.Parallel()
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprintf("lost=%t", lost), func(t *testing.T) {
			t.Parallel()
			n := start(t)
			n.hold(subscriptionOps...)
			c, _ := n.durable(packet.V5, "c")
			expiry := uint32(7)
			c.Write(subscribe("a", 1, 1), publish("x", "1", 1, 2), &packet.Disconnect{HasSessionExpiry: true, SessionExpiry: expiry})
			await(t, "DISCONNECT", func() bool { return n.metric("shoal_packets_received_total", "disconnect") == 1 })
			if lost {
				n.cluster.Lose(session.ErrUnavailable)
			}
			c.Close()
			await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
			if got := n.cluster.Closes()[0]; !got.DiscardWill || got.ExpirySeconds == nil || *got.ExpirySeconds != expiry {
				t.Errorf("close %+v", got)
			}
			if got := n.cluster.Messages(); len(got) > 0 {
				t.Errorf("published %v", got)
			}
			n.release(subscriptionOps...)
			n.awaitConnections(0)
		})
	}
}

// TestTakenOverTwice: what a client has sent before it connected again counts, also if it connects a third
// time while that waits to be read.
func TestTakenOverTwice(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.Client.ReceiveMaximum = 2 })
	n.cluster.Hold(brokertest.Publish)
	c := n.connect(packet.V311, "c")
	c.Write(publish("a", "1", 1, 1), publish("a", "2", 1, 2))
	await(t, "the messages", func() bool { return n.cluster.Held(brokertest.Publish) == 2 })
	c.Write(&packet.Disconnect{}) // is not read before they are answered
	n.cluster.Supersede("c")
	n.cluster.Supersede("c")
	n.cluster.ReleaseAll(brokertest.Publish)
	await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
	if got := n.cluster.Closes()[0]; !got.DiscardWill {
		t.Errorf("close %+v", got)
	}
	c.ExpectAck(packet.TypePuback, 1, 0)
	c.Close()
	n.awaitConnections(0)
}

// TestLeaveWithoutReading: a client that leaves in the middle of a flood has sent DISCONNECT, though the node
// did not read from it because so much output waits.
func TestLeaveWithoutReading(t *testing.T) {
	n := startNarrow(t, func(c *broker.Config) { c.MaxOutputBytes = 64 << 10 })
	c := n.connectNarrow(packet.V5, "c")
	c.Subscribe("a", 1)
	pub := n.connect(packet.V5, "p")
	for range 200 {
		pub.Publish("a", string(make([]byte, 8<<10)), 1)
	}
	c.Write(&packet.Pingreq{})
	await(t, "PINGREQ", func() bool { return n.metric("shoal_packets_received_total", "pingreq") == 1 })
	var last []packet.Packet
	for id := range uint16(20) { // makes room for more messages, which nobody reads
		last = append(last, ack(packet.TypePuback, id+1))
	}
	for range 2000 { // more than one read
		last = append(last, &packet.Pingreq{})
	}
	c.Write(append(last, &packet.Disconnect{})...)
	c.Close()
	await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
	if got := n.cluster.Closes()[0]; !got.DiscardWill {
		t.Errorf("close %+v", got)
	}
}

// TestLeaveAboveRate: a client that publishes a little too fast, leaves and comes back has sent DISCONNECT, though
// the node pauses before it reads that.
func TestLeaveAboveRate(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.Client.PublishRate = 10 })
	c := n.connect(packet.V5, "c")
	var packets []packet.Packet
	for range 13 {
		packets = append(packets, publish("a", "x", 0, 0))
	}
	c.Write(append(packets, &packet.Disconnect{})...)
	c.Close()
	next := n.connect(packet.V5, "c")
	await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
	if got := n.cluster.Closes()[0]; !got.DiscardWill {
		t.Errorf("close %+v, %v messages", got, n.metric("shoal_packets_received_total", "publish"))
	}
	next.Ping()
}

// TestLeaveNodeThatLetsGo: a client that has sent DISCONNECT has left, though its node lets clients go just before it
// reads that.
func TestLeaveNodeThatLetsGo(t *testing.T) {
	n := start(t, func(c *broker.Config) { c.Client.PublishRate = 10 })
	c := n.connect(packet.V5, "c")
	var packets []packet.Packet
	for range 13 {
		packets = append(packets, publish("a", "x", 0, 0))
	}
	c.Write(append(packets, &packet.Disconnect{})...)
	await(t, "the pause", func() bool { return n.metric("shoal_packets_received_total", "publish") > 10 })
	n.broker.LetGo(t.Context(), false)
	await(t, "the end", func() bool { return len(n.cluster.Closes()) == 1 })
	if got := n.cluster.Closes()[0]; !got.DiscardWill {
		t.Errorf("close %+v, %v messages", got, n.metric("shoal_packets_received_total", "publish"))
	}
}

// TestWillOfOneWithoutConnack: a client comes back within the Will Delay Interval, and its node lets it go just when it
// has got the session. Its former Will is gone by then. So the new one must stay: perhaps the client never comes back.
func TestWillOfOneWithoutConnack(t *testing.T) {
	for _, delay := range []uint32{0, 30} {
		n := start(t)
		will := func(p *packet.Connect) { p.Will = &packet.Will{Topic: "w", DelaySeconds: delay} }
		n.connect(packet.V5, "c", mqtttest.Expiry(60), will).Close()
		await(t, "the connection is lost", func() bool { return len(n.cluster.Closes()) == 1 })
		n.cluster.Hold(brokertest.Open)
		c := n.dial(packet.V5)
		p := &packet.Connect{Version: packet.V5, ClientID: "c", HasSessionExpiry: true, SessionExpiry: 60}
		will(p)
		c.Write(p)
		await(t, "CONNECT", func() bool { return n.cluster.Held(brokertest.Open) == 1 })
		n.broker.LetGo(t.Context(), false)
		n.cluster.ReleaseAll(brokertest.Open)
		await(t, "the end", func() bool { return len(n.cluster.Closes()) == 2 })
		if got := n.cluster.Closes()[1]; got.DiscardWill != (delay == 0) {
			t.Errorf("a Will with a delay of %d s: close %+v", delay, got)
		}
	}
}

// TestPopulation: who was refused is no client, although the node gives him time to read why.
func TestPopulation(t *testing.T) {
	n := start(t)
	n.connect(packet.V5, "c")
	for range 5 {
		c := n.dial(packet.V5)
		c.Write(&packet.Connect{Version: packet.V5, CleanStart: true, ClientID: strings.Repeat("x", 2000)})
	}
	await(t, "refused", func() bool { return n.metric("shoal_connects_refused_total") == 5 })
	if clients, _ := n.broker.Population(); clients != 1 {
		t.Errorf("%d clients are connected", clients)
	}
}
