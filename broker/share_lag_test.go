package broker_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/brokertest"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// relieving is a cluster that may have other members of every Shared Subscription.
type relieving struct {
	*brokertest.Cluster
	room, crowded atomic.Bool
}

func (c *relieving) MemberCrowded()               { c.crowded.Store(true) }
func (c *relieving) HasRoomElsewhere(string) bool { return c.room.Load() }

// TestStuckMember: the full queue of a transient member drops nothing that a member elsewhere could take. What waits there goes
// to others too, unless they have refused it.
func TestStuckMember(t *testing.T) {
	n := newNode(t, func(c *broker.Config) { c.Client.MaxQueuedMessages = 3 })
	cluster := &relieving{Cluster: n.cluster}
	n.broker.Attach(cluster)
	n.piped = true
	n.serve(n.pipes)
	t.Cleanup(n.stop)
	c := n.dial(packet.V5)
	c.Connect(mqtttest.ID("c"), mqtttest.ReceiveMaximum(1))
	c.Subscribe(share, 1)
	deliver := func(number int, p *shoalpb.Pick) {
		n.broker.Deliver(&shoalpb.Message{Topic: "a/b", Qos: 1, Payload: fmt.Append(nil, number)}, []*shoalpb.Pick{p})
	}
	expectPassed := func(want string) {
		t.Helper()
		got := ""
		for _, r := range n.cluster.Redispatched() {
			got += string(r.Message.Payload)
		}
		if got != want {
			t.Fatalf("other members get %q, want %q", got, want)
		}
	}
	cluster.room.Store(true)
	deliver(0, &shoalpb.Pick{Share: share})
	c.ExpectPublish("a/b", "0")
	deliver(1, &shoalpb.Pick{Share: share, Without: []*shoalpb.Target{{Group: 1}}})
	for number := 2; number <= 4; number++ {
		deliver(number, &shoalpb.Pick{Share: share})
	}
	expectPassed("4")
	if behind := n.broker.SharesBehind(false); behind[share] != 1 || !cluster.crowded.Load() {
		t.Fatalf("behind are %v; the cluster was told: %t", behind, cluster.crowded.Load())
	}
	n.broker.RelieveShare(share, 1)
	expectPassed("42")
	n.broker.RelieveShare(share, 10)
	expectPassed("423")
	for number := 5; number <= 7; number++ { // the last one finds the queue full
		deliver(number, &shoalpb.Pick{Share: share, Hint: 1, Keyed: true})
	}
	cluster.room.Store(false)
	deliver(8, &shoalpb.Pick{Share: share})
	expectPassed("423")
}
