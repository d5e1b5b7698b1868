package broker_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/heaptest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const share = "$share/g/a/+"

// expectOne expects one message and acknowledges it.
func expectOne(t *testing.T, c *mqtttest.Client, payload string, qos packet.QoS) {
	t.Helper()
	p := c.ExpectPublish("a/b", payload)
	if p.QoS != qos {
		t.Errorf("QoS %d, want %d", p.QoS, qos)
	}
	if p.QoS == 1 {
		c.Write(ack(packet.TypePuback, p.PacketID))
	}
}

// TestSharedTurns: one member gets a message, each in turn, at the lower of two
// QoS ([MQTT-4.8.2-3]); who has a plain subscription too gets another copy.
func TestSharedTurns(t *testing.T) {
	versions(t, func(t *testing.T, n *node, v packet.Version) {
		var members []*mqtttest.Client
		for i := range 3 {
			c := n.connect(v, fmt.Sprint("m", i))
			c.SubscribeAll(packet.Subscription{Filter: share, QoS: packet.QoS(min(i, 1))})
			members = append(members, c)
		}
		pub := n.connect(v, "p")
		for _, qos := range []packet.QoS{0, 1} {
			for range 3 {
				pub.Publish("a/b", "x", qos)
			}
			for i, c := range members {
				expectOne(t, c, "x", min(qos, packet.QoS(i)))
				c.ExpectNothing()
			}
		}
		members[0].Subscribe("a/b", 0)
		for range 3 {
			pub.Publish("a/b", "y", 0)
		}
		for range 4 {
			expectOne(t, members[0], "y", 0)
		}
		members[0].ExpectNothing()
		expectOne(t, members[1], "y", 0)
		expectOne(t, members[2], "y", 0)
		members[0].Unsubscribe(share, "a/b")
		members[1].Unsubscribe(share)
		for range 3 {
			pub.Publish("a/b", "z", 0)
			expectOne(t, members[2], "z", 0)
		}
		members[0].ExpectNothing()
		members[1].ExpectNothing()
	})
}

// TestSharedBusy: a member whose Receive Maximum is used up gets nothing while
// others take messages.
func TestSharedBusy(t *testing.T) {
	n := start(t)
	busy := n.dial(packet.V5)
	busy.Connect(mqtttest.ID("busy"), mqtttest.ReceiveMaximum(1))
	other := n.connect(packet.V5, "other")
	busy.Subscribe(share, 1)
	pub := n.connect(packet.V5, "p")
	pub.Publish("a/b", "stuck", 1)
	busy.ExpectPublish("a/b", "stuck")
	other.Subscribe(share, 1)
	for i := range 10 {
		pub.Publish("a/b", fmt.Sprint(i), 1)
		expectOne(t, other, fmt.Sprint(i), 1)
	}
	busy.ExpectNothing()
}

// TestSharedLeft: what a member has not finished when its connection ends goes to
// others: QoS 1, and QoS 2 that was not sent ([MQTT-4.8.2-5]).
func TestSharedLeft(t *testing.T) {
	n := start(t)
	c := n.dial(packet.V5)
	c.Connect(mqtttest.ID("c"), mqtttest.ReceiveMaximum(3))
	c.Subscribe(share, 2)
	c.Subscribe("plain", 1)
	pub := n.connect(packet.V5, "p")
	for i, qos := range []packet.QoS{2, 1, 1, 1, 2} {
		pub.Publish("a/b", fmt.Sprint(i), qos)
	}
	pub.Publish("plain", "no", 1)
	for i := range 3 {
		p := c.ExpectPublish("a/b", fmt.Sprint(i))
		if i == 2 {
			c.Write(ack(packet.TypePuback, p.PacketID))
			c.ExpectPublish("a/b", "3")
		}
	}
	c.Ping()
	c.Disconnect()
	want := []string{"1", "3", "4"}
	var got []string
	for end := time.Now().Add(mqtttest.Timeout); !slices.Equal(got, want) && time.Now().Before(end); time.Sleep(time.Millisecond) {
		got = nil
		for _, r := range n.cluster.Redispatched() {
			if r.Share == share {
				got = append(got, string(r.Message.Payload))
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q go to others, want %q", got, want)
	}
}

// TestSharedUnsubscribed: what was not sent goes to others when a member
// unsubscribes; what was stays.
func TestSharedUnsubscribed(t *testing.T) {
	n := start(t)
	c := n.dial(packet.V5)
	c.Connect(mqtttest.ID("c"), mqtttest.ReceiveMaximum(1))
	c.Subscribe(share, 2)
	c.Subscribe("plain", 1)
	pub := n.connect(packet.V5, "p")
	for i, qos := range []packet.QoS{1, 1, 2} {
		pub.Publish("a/b", fmt.Sprint(i), qos)
		pub.Publish("plain", fmt.Sprint(i), 1)
	}
	p := c.ExpectPublish("a/b", "0")
	c.Unsubscribe(share)
	if got := n.cluster.Redispatched(); len(got) != 2 || string(got[0].Message.Payload)+string(got[1].Message.Payload) != "12" {
		t.Errorf("%v go to others", got)
	}
	c.Write(ack(packet.TypePuback, p.PacketID))
	for i := range 3 {
		p = c.ExpectPublish("plain", fmt.Sprint(i))
		c.Write(ack(packet.TypePuback, p.PacketID))
	}
	c.ExpectNothing()
}

// TestSharedNobody: a pick that meets no member goes back, unless it is QoS 0;
// and nothing else is delivered of a message that is for a member alone.
func TestSharedNobody(t *testing.T) {
	n := start(t)
	c := n.connect(packet.V5, "c")
	c.Subscribe("a/b", 1)
	for qos := range uint32(3) {
		m := &shoalpb.Message{Topic: "a/b", Qos: qos, Payload: []byte("x")}
		n.broker.Deliver(m, []*shoalpb.Pick{{Share: share, Only: true}})
	}
	c.ExpectNothing()
	if got := n.cluster.Redispatched(); len(got) != 2 || got[0] != (brokertest.Redispatched{Share: share, Message: got[0].Message}) {
		t.Errorf("%v went back", got)
	}
}

// TestSharedTooLarge: a packet that is larger than a member takes goes to another one
// ([MQTT-3.1.2-25]), however many there are.
func TestSharedTooLarge(t *testing.T) {
	for _, aliases := range []uint16{0, 10} {
		n := start(t)
		small := func(p *packet.Connect) { p.MaximumPacketSize, p.TopicAliasMaximum = 30, aliases }
		var members []*mqtttest.Client
		for i := range 40 { // more than are asked at once
			c := n.connect(packet.V5, fmt.Sprint("small", i), small)
			c.Subscribe(share, 2)
			members = append(members, c)
		}
		large := n.connect(packet.V311, "large")
		large.AutoAck = true
		large.Subscribe(share, 1)
		p := n.connect(packet.V5, "p")
		for i := range 9 {
			payload := fmt.Sprint("a payload of more than thirty bytes ", i)
			p.Publish("a/b", payload, packet.QoS(i%3))
			large.ExpectPublish("a/b", payload)
		}
		large.Unsubscribe(share)
		for qos := range packet.QoS(3) {
			p.Publish("a/b", "a payload of more than thirty bytes", qos)
		}
		if got := len(n.cluster.Refused()); got != 3 {
			t.Errorf("%d are left to other nodes, want 3", got)
		}
		for _, c := range members {
			c.ExpectNothing()
		}
	}
}

// TestSharedRefusedLater: what waits for a member goes to another one when the rules
// forbid it.
func TestSharedRefusedLater(t *testing.T) {
	n, rules := ruled(t)
	c := n.connect(packet.V5, "c", mqtttest.ReceiveMaximum(1))
	c.Subscribe("$share/g/#", 2)
	p := n.connect(packet.V5, "free")
	p.Publish("a", "1", 1)
	first := c.ExpectPublish("a", "1")
	p.Publish("secret", "2", 1)
	p.Publish("secret", "3", 2)
	rules.deny("", "", "secret")
	c.Write(ack(packet.TypePuback, first.PacketID))
	p.Publish("a", "4", 1)
	c.ExpectPublish("a", "4")
	text := ""
	for _, r := range n.cluster.Redispatched() {
		text += r.Share + string(r.Message.Payload)
	}
	if text != "$share/g/#2$share/g/#3" || n.withheld() != 0 {
		t.Errorf("%q go to others, %v are withheld", text, n.withheld())
	}
}

// TestSharedRefusedDurable: a durable session's shard hears which deliveries another
// member is to get; not of QoS 2 that a former connection may have sent, nor of what
// came through no Shared Subscription.
func TestSharedRefusedDurable(t *testing.T) {
	for _, v := range []packet.Version{packet.V311, packet.V5} {
		n, rules := ruled(t)
		c, _ := n.durable(v, "c")
		give := func(payload string, qos uint8, share string) {
			n.cluster.Give("c", session.Delivery{QoS: qos, Share: share, Message: &shoalpb.Message{
				Topic: "secret", Qos: uint32(qos), Payload: []byte(payload),
			}})
		}
		give("sent 1", 1, share)
		give("sent 2", 2, share)
		c.ExpectPublish("secret", "sent 1")
		begun := c.ExpectPublish("secret", "sent 2").PacketID
		c.Close()
		n.awaitConnections(0)

		rules.deny("", "", "secret")
		// Without a readable message, the queue would wait for the rules to change.
		n.cluster.Give("c", session.Delivery{QoS: 1, Message: &shoalpb.Message{Topic: "open", Qos: 1, Payload: []byte("x")}})
		c, _ = n.durable(v, "c")
		c.Write(ack(packet.TypePuback, c.ExpectPublish("open", "x").PacketID))
		c.ExpectAck(packet.TypePubrel, begun, 0) // in case it has come
		c.Write(ack(packet.TypePubcomp, begun))
		give("0", 0, share)
		give("1", 1, share)
		give("2", 2, share)
		give("plain", 1, "")
		await(t, "all to be over", func() bool { return n.cluster.Queued("c") == 0 && len(n.cluster.PassedOn()) == 4 })
		text := ""
		for _, d := range n.cluster.PassedOn() {
			text += string(d.Message.Payload) + ","
		}
		if text != "sent 1,0,1,2," || n.withheld() != 2 {
			t.Errorf("%q go to others, %v are withheld", text, n.withheld())
		}
		c.ExpectNothing()
	}
}

// TestSharedMessagesKeepNoRequest: a message from another node shares its memory with all others in the request. A
// member of a Shared Subscription that does not acknowledge keeps only its own messages.
func TestSharedMessagesKeepNoRequest(t *testing.T) {
	if heaptest.RanInChild(t) {
		return
	}
	n := start(t)
	c := n.connect(packet.V5, "c", mqtttest.ReceiveMaximum(1))
	c.SubscribeAll(packet.Subscription{Filter: share, QoS: 1})
	before := heaptest.Live()
	for range 200 {
		request := make([]byte, 256<<10)
		m := &shoalpb.Message{Topic: "a/b", Payload: request[:10:10], Qos: 1}
		n.broker.Deliver(m, []*shoalpb.Pick{{Share: share, Only: true}})
	}
	if took := heaptest.Live() - before; took > 5<<20 {
		t.Errorf("200 messages of 10 bytes take %d bytes", took)
	}
}

// TestSharedOrderAcrossQoS: QoS 0 waits behind a member's queue.
func TestSharedOrderAcrossQoS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startPiped(t)
		member, pub := n.connect(packet.V5, "m", mqtttest.ReceiveMaximum(1)), n.connect(packet.V5, "p")
		member.Subscribe(share, 1)
		levels := []packet.QoS{1, 1, 0, 0, 1, 0}
		for i, qos := range levels {
			pub.Publish("a/b", fmt.Sprint(i), qos)
		}
		pub.ExpectNothing()
		for i, qos := range levels {
			expectOne(t, member, fmt.Sprint(i), qos)
		}
	})
}
