package e2e

import (
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
)

// TestSubscriberOutlivesItsNode is an example to copy: a durable subscriber gets, on
// another node, what was published while its own node was dead.
func TestSubscriberOutlivesItsNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newCluster(t, 3, 6).serve() // three nodes, six shards
	sub := newPerson(c.addrs(), 0, packet.Connect{ClientID: "sub", HasSessionExpiry: true, SessionExpiry: 3600})
	must(t, sub.online())
	must(t, sub.subscribe(nil, packet.Subscription{Filter: "news", QoS: 1}))

	c.nodes[0].kill()
	pub := newPerson(c.addrs(), 1, packet.Connect{ClientID: "pub", CleanStart: true})
	must(t, pub.publish(packet.Publish{Topic: []byte("news"), QoS: 1, Payload: []byte("hello")}, nil))

	sub.offline()
	must(t, sub.online()) // finds a node that lives
	m, err := sub.nextPublish()
	must(t, err)
	if string(m.Payload) != "hello" {
		t.Errorf("got %q", m.Payload)
	}
}
