package scenario_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestOverlappingSubscriptionsKey: the key holds for clean and persistent sessions. By default no copy has two identifiers,
// because Node-RED discards it.
func TestOverlappingSubscriptionsKey(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		for _, test := range []struct{ flags, want []string }{
			{nil, []string{"[1]", "[2]"}},
			{[]string{"--overlapping-subscriptions=single"}, []string{"[1 2]"}},
		} {
			p := startNode(t, test.flags...)
			for _, expiry := range []uint32{0, 60} {
				c := p.Dial(packet.V5)
				c.Connect(mqtttest.ID("c"), mqtttest.Expiry(expiry))
				expectCopies(t, c, test.want...)
				c.Disconnect()
			}
		}
	})
}

// expectCopies publishes to two subscriptions of a client, and checks the identifiers of each copy.
func expectCopies(t *testing.T, c *mqtttest.Client, copies ...string) {
	t.Helper()
	for i, filter := range []string{"x/#", "x/door"} {
		c.SubscribeWith(packet.Subscribe{SubscriptionID: uint32(i + 1), Subscriptions: []packet.Subscription{{Filter: filter, QoS: 1}}})
	}
	c.Write(&packet.Publish{Topic: []byte("x/door"), Payload: []byte("open")})
	for _, want := range copies {
		if got := fmt.Sprint(slices.Sorted(slices.Values(c.ExpectPublish("x/door", "open").SubscriptionIDs))); got != want {
			t.Fatalf("a copy has the identifiers %s, want %s", got, want)
		}
	}
	c.ExpectNothing()
}
