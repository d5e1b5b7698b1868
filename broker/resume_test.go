package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
)

// unfetched is a Cluster whose shards never answer a Fetch.
type unfetched struct{ broker.Cluster }

type unfetchedLink struct{ session.Link }

func (unfetchedLink) Fetch() {}

func (c unfetched) Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error)) {
	c.Cluster.Open(r, sink, func(l session.Link, o session.Opened, err error) { done(unfetchedLink{l}, o, err) })
}

// TestWaitForResumedQueueEnds: a shard that does not answer delays the first PUBACK of a resumed session by 100 ms, and
// that of a new session not at all.
func TestWaitForResumedQueueEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.broker.Attach(unfetched{n.cluster})
		n.piped = true
		n.serve(n.pipes)
		t.Cleanup(n.stop)
		for _, want := range []time.Duration{0, 100 * time.Millisecond} {
			c, _ := n.durable(packet.V5, "device")
			begun := time.Now()
			if c.Publish("reading", "1", 1); time.Since(begun).Round(10*time.Millisecond) != want {
				t.Errorf("PUBACK after %s, want %s", time.Since(begun), want)
			}
			c.Disconnect()
		}
	})
}
