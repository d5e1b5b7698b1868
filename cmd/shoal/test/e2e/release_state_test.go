package e2e

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// storedState is something of everything that clients can leave in a cluster. store makes it, and
// check finds it again, once. Stored fixtures have it too, so add to it only what all of them lack,
// under a condition.
type storedState struct {
	t testing.TB
	c *cluster
	// name begins all Client Identifiers and topics, so that a cluster can have several.
	name string
	next int // the node of the next client
}

const (
	// forEver is an interval that no fixture outlives, in seconds.
	forEver = 0xFFFFFFF0
	// openExchange is the Packet Identifier of a QoS 2 message that has PUBREC and no PUBREL.
	openExchange = 4711
	// storedSubscription is the Subscription Identifier of the reader.
	storedSubscription = 7
	// storedMessages is more than a session's row holds of a queue.
	storedMessages = 150
)

func (s *storedState) topic(name string) string { return "stored/" + s.name + "/" + name }

// person returns a client with a persistent session, which is offline. Each is at another node.
func (s *storedState) person(name string) *person {
	s.next++
	p := newPerson(s.c.addrs(), s.next, packet.Connect{ClientID: s.name + "-" + name, HasSessionExpiry: true, SessionExpiry: forEver})
	p.access = s.c.access
	if name == "mqtt3" {
		p.version, p.connect.HasSessionExpiry, p.connect.SessionExpiry = packet.V311, false, 0
	}
	return p
}

// subscriber returns a client that is online and has subscribed.
func (s *storedState) subscriber(name, filter string) *person {
	s.t.Helper()
	p := s.person(name)
	must(s.t, p.online())
	must(s.t, p.subscribe(nil, packet.Subscription{Filter: filter, QoS: 2}))
	return p
}

// resume returns a client that has found its session again.
func (s *storedState) resume(name string) *person {
	s.t.Helper()
	p := s.person(name)
	if must(s.t, p.online()); !p.present {
		s.t.Fatalf("the session of %s is gone", p.connect.ClientID)
	}
	return p
}

// queued is a message in the reader's queue. The first has properties and is retained, the second is large.
func (s *storedState) queued(i int) packet.Publish {
	m := packet.Publish{Topic: []byte(s.topic("queue/a")), Payload: fmt.Appendf(nil, "message %d", i), QoS: 1}
	switch i {
	case 0:
		const contentType, userProperty = 0x03, 0x26
		m.Retain, m.HasExpiry, m.MessageExpiry = true, true, forEver
		m.Forward = []byte{contentType, 0, 1, 't', userProperty, 0, 1, 'k', 0, 1, 'v'}
	case 1:
		m.Payload = bytes.Repeat([]byte("large"), 40_000)
	}
	return m
}

func (s *storedState) message(topic, payload string, qos packet.QoS) packet.Publish {
	return packet.Publish{Topic: []byte(s.topic(topic)), Payload: []byte(payload), QoS: qos}
}

// publish returns when the exchange of the message is over.
func (s *storedState) publish(p *person, m packet.Publish) {
	s.t.Helper()
	must(s.t, p.publish(m, nil))
	if m.QoS == 2 {
		s.awaitAck(p, packet.TypePubcomp)
	}
}

func (s *storedState) awaitAck(p *person, kind packet.Type) *packet.Ack {
	s.t.Helper()
	var ack *packet.Ack
	must(s.t, p.until(func(m *packet.Publish) {
		s.t.Errorf("%s gets %s while it waits for %v", p.connect.ClientID, mqtttest.Describe(m), kind)
	}, func(x packet.Packet) bool {
		ack, _ = x.(*packet.Ack)
		return ack != nil && ack.Type == kind
	}))
	return ack
}

// store makes the state, and calls halfWay in the middle. It returns a client with a Will that is
// still connected.
func (s *storedState) store(halfWay func()) (mortal *person) {
	t := s.t
	t.Helper()
	reader := s.person("reader")
	must(t, reader.online())
	must(t, reader.conn.Send(&packet.Subscribe{PacketID: 1, SubscriptionID: storedSubscription, Subscriptions: []packet.Subscription{
		{Filter: s.topic("queue/+"), QoS: 2, NoLocal: true, RetainAsPublished: true},
	}}))
	must(t, reader.until(nil, func(x packet.Packet) bool { _, ok := x.(*packet.Suback); return ok }))
	reader.leave()
	s.subscriber("mqtt3", s.topic("plain")).leave()
	s.subscriber("member", "$share/group/"+s.topic("plain")).leave()

	publisher := s.person("publisher")
	for _, m := range []struct{ topic, payload string }{{"retained/kept", "old"}, {"retained/kept", "new"}, {"retained/deleted", "old"}} {
		retained := s.message(m.topic, m.payload, 1)
		retained.Retain = true
		s.publish(publisher, retained)
	}
	const last = 9
	must(t, publisher.publishMany(storedMessages-last, 50, s.queued))
	halfWay()
	must(t, publisher.publishMany(last, 50, func(i int) packet.Publish { return s.queued(storedMessages - last + i) }))
	deletion := s.message("retained/deleted", "", 1)
	deletion.Retain = true
	s.publish(publisher, deletion)
	s.publish(publisher, s.message("plain", "at least once", 1))
	s.publish(publisher, s.message("plain", "exactly once", 2))

	// A subscriber stops in the middle of both exchanges.
	slow := s.subscriber("slow", s.topic("slow"))
	slow.conn.AutoAck = false
	s.publish(publisher, s.message("slow", "received", 2))
	m, err := slow.nextPublish()
	must(t, err)
	must(t, slow.conn.Send(&packet.Ack{Type: packet.TypePubrec, PacketID: m.PacketID}))
	s.awaitAck(slow, packet.TypePubrel)
	s.publish(publisher, s.message("slow", "not acknowledged", 1))
	_, err = slow.nextPublish()
	must(t, err)
	slow.leave()

	// So does the publisher.
	publisher.conn.AutoAck = false
	open := s.message("queue/b", "open exchange", 2)
	open.PacketID = openExchange
	must(t, publisher.conn.Send(&open))
	s.awaitAck(publisher, packet.TypePubrec)
	publisher.leave()

	delayed, mortal := s.person("delayed"), s.person("mortal")
	delayed.connect.Will = &packet.Will{Topic: s.topic("retained/delayed"), Payload: []byte("late"), QoS: 1, Retain: true, DelaySeconds: forEver}
	mortal.connect.Will = &packet.Will{Topic: s.topic("retained/will"), Payload: []byte("gone"), QoS: 1, Retain: true}
	must(t, delayed.online())
	delayed.offline()
	must(t, mortal.online())
	return mortal
}

// check finds all of the state. The connection of the client that store returned has ended.
func (s *storedState) check() {
	t := s.t
	t.Helper()
	publisher := s.resume("publisher")
	again := s.message("queue/b", "open exchange", 2)
	again.PacketID, again.Dup = openExchange, true
	must(t, publisher.conn.Send(&again))
	if ack := s.awaitAck(publisher, packet.TypePubcomp); ack.PacketID != openExchange || ack.Code != packet.CodeSuccess {
		t.Errorf("the open exchange ends with %s", mqtttest.Describe(ack))
	}

	reader := s.resume("reader")
	for i := range storedMessages {
		got, err := reader.nextPublish()
		must(t, err)
		if want := s.queued(i); !bytes.Equal(got.Payload, want.Payload) || !bytes.Equal(got.Topic, want.Topic) || got.QoS != want.QoS ||
			got.Retain != want.Retain || got.HasExpiry != want.HasExpiry || !bytes.Equal(got.Forward, want.Forward) ||
			!slices.Equal(got.SubscriptionIDs, []uint32{storedSubscription}) {
			t.Fatalf("queued message %d is %.200s", i, mqtttest.Describe(got))
		}
	}
	// The repeated message is not queued twice, and the subscription still has No Local.
	s.expect(reader, "open exchange")
	s.publish(reader, s.message("queue/own", "its own", 1))
	s.publish(publisher, s.message("queue/b", "new", 2))
	s.expect(reader, "new")
	s.finish(reader)

	for _, name := range []string{"mqtt3", "member"} {
		p := s.resume(name)
		s.expect(p, "at least once", "exactly once")
		s.finish(p)
	}

	slow := s.resume("slow")
	s.awaitAck(slow, packet.TypePubrel)
	if m, err := slow.nextPublish(); err != nil || string(m.Payload) != "not acknowledged" || !m.Dup {
		t.Errorf("the message in flight comes as %s, %v", mqtttest.Describe(m), err)
	}
	s.finish(slow)

	// A Will that waits is published when its session ends.
	delayed := s.person("delayed")
	delayed.connect.CleanStart = true
	must(t, delayed.online())
	delayed.leave()
	s.checkRetained(map[string]string{"kept": "new", "will": "gone", "delayed": "late"})
	publisher.leave()
}

// expect receives messages with these payloads, and ends their exchanges.
func (s *storedState) expect(p *person, payloads ...string) {
	s.t.Helper()
	unreleased := map[uint16]bool{}
	must(s.t, p.until(nil, func(x packet.Packet) bool {
		switch x := x.(type) {
		case *packet.Publish:
			if len(payloads) == 0 || string(x.Payload) != payloads[0] {
				s.t.Fatalf("%s gets %.200s, want %q", p.connect.ClientID, mqtttest.Describe(x), payloads)
			}
			if payloads = payloads[1:]; x.QoS == 2 {
				unreleased[x.PacketID] = true
			}
		case *packet.Ack:
			if x.Type == packet.TypePubrel {
				delete(unreleased, x.PacketID)
			}
		}
		return len(payloads)+len(unreleased) == 0
	}))
}

// leaveAcknowledged disconnects when the client's acknowledgements are stored, which a SUBACK after them shows.
func (s *storedState) leaveAcknowledged(p *person) {
	s.t.Helper()
	must(s.t, p.subscribe(nil, packet.Subscription{Filter: s.topic("unused")}))
	p.leave()
}

// finish ends a session, so that no queue keeps anything.
func (s *storedState) finish(p *person) {
	s.t.Helper()
	s.leaveAcknowledged(p) // else its last messages count as dropped
	p.connect.CleanStart = true
	must(s.t, p.online())
	p.leave()
}

// checkRetained waits until a new subscription gets exactly these retained messages.
func (s *storedState) checkRetained(want map[string]string) {
	s.t.Helper()
	p := s.person("newcomer")
	p.connect.CleanStart, p.connect.SessionExpiry = true, 0
	must(s.t, p.online())
	defer p.leave()
	got := map[string]bool{}
	take := func(m *packet.Publish) {
		name := string(m.Topic[len(s.topic("retained/")):])
		if got[name] = true; string(m.Payload) != want[name] {
			s.t.Errorf("retained message %s is %q, want %q", m.Topic, m.Payload, want[name])
		}
	}
	// The deleted one would come first.
	must(s.t, p.subscribe(take, packet.Subscription{Filter: s.topic("retained/deleted"), QoS: 1}))
	must(s.t, p.subscribe(take, packet.Subscription{Filter: s.topic("retained/+"), QoS: 1}))
	for name := range want {
		for !got[name] {
			m, err := p.nextPublish()
			if err != nil {
				s.t.Fatalf("retained message %s: %v", name, err)
			}
			take(m)
		}
	}
}
