package e2e

import (
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// dataDirectory is a data directory of format 1 from before the first release, as a node left it
// that was killed: partly in checkpoints, partly in the log.
const dataDirectory = "testdata/format1.tar.gz"

// fixtureNode plans the node that a data directory belongs to.
func fixtureNode(t *testing.T) (*cluster, *node) {
	c := newCluster(t, 1, 2)
	n := c.nodes[0]
	n.name = "fixture"
	return c, n
}

// The clients of the data directory.
const (
	fixtureReader    = "reader"    // durable, with subscriptions and queued messages
	fixturePublisher = "publisher" // durable, with a QoS 2 exchange after PUBREC
)

// fixtureExchange is the Packet Identifier of the publisher's exchange.
const fixtureExchange = 4711

// fixtureMessages are queued for the reader, in order.
var fixtureMessages = []string{"one", "two", "three", "four", "five"}

// TestOldDataDirectory: this build opens a data directory of format 1 and finds
// everything that was acknowledged.
func TestOldDataDirectory(t *testing.T) {
	skipIfShort(t)
	c, n := fixtureNode(t)
	must(t, unpack(dataDirectory, n.dir))
	c.serve()
	at := c.addrs()

	// The QoS 2 exchange goes on where it was.
	p := newPerson(at, 0, packet.Connect{ClientID: fixturePublisher, HasSessionExpiry: true, SessionExpiry: 60})
	must(t, p.online())
	if !p.present {
		t.Error("the publisher's session is gone")
	}
	must(t, p.conn.Send(&packet.Ack{Type: packet.TypePubrel, PacketID: fixtureExchange}))
	x, err := p.conn.Receive(patience)
	if ack, ok := x.(*packet.Ack); !ok || ack.Type != packet.TypePubcomp || ack.Code != packet.CodeSuccess {
		t.Errorf("PUBREL of the exchange got %s, %v", mqtttest.Describe(x), err)
	}
	p.leave()

	// The queue is there, in order.
	r := newPerson(at, 0, packet.Connect{ClientID: fixtureReader, HasSessionExpiry: true, SessionExpiry: 60})
	must(t, r.online())
	if !r.present {
		t.Error("the reader's session is gone")
	}
	for _, want := range append(fixtureMessages[:len(fixtureMessages):len(fixtureMessages)], "twice") {
		m, err := r.nextPublish()
		must(t, err)
		if string(m.Payload) != want {
			t.Errorf("got %q, want %q", m.Payload, want)
		}
	}
	r.leave()

	// The retained message is in its register, and the Will is, of the client
	// that did not come back.
	after := newPerson(at, 0, packet.Connect{ClientID: "after", CleanStart: true})
	must(t, after.online())
	got := map[string]string{}
	take := func(m *packet.Publish) { got[string(m.Topic)] = string(m.Payload) }
	must(t, after.subscribe(take, packet.Subscription{Filter: "fixture/+", QoS: 1}))
	for got["fixture/retained"] != "kept" || got["fixture/will"] != "gone" {
		m, err := after.nextPublish()
		must(t, err)
		take(m)
	}
	after.leave()
}
