package main

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// TestOverlappingSubscriptionsKey: the key holds for clean and persistent sessions. By default no copy has two identifiers,
// because Node-RED discards it.
func TestOverlappingSubscriptionsKey(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ flags, want []string }{
		{nil, []string{"[1]", "[2]"}},
		{[]string{"--overlapping-subscriptions=single"}, []string{"[1 2]"}},
	} {
		p := startNode(t, t.TempDir(), append(test.flags, "--shards=1", "--allow-anonymous")...)
		for _, expiry := range []uint32{0, 60} {
			var c *mqtttest.Client
			for code := packet.CodeServerUnavailable; code == packet.CodeServerUnavailable; { // a busy node
				c = mqtttest.DialTest(t, "127.0.0.1:"+p.mqtt, packet.V5)
				code = c.TryConnect(mqtttest.ID("c"), mqtttest.Expiry(expiry)).Code
			}
			for i, filter := range []string{"x/#", "x/door"} {
				c.SubscribeWith(packet.Subscribe{SubscriptionID: uint32(i + 1), Subscriptions: []packet.Subscription{{Filter: filter, QoS: 1}}})
			}
			c.Write(&packet.Publish{Topic: []byte("x/door"), Payload: []byte("open")})
			for _, want := range test.want {
				if got := fmt.Sprint(slices.Sorted(slices.Values(c.ExpectPublish("x/door", "open").SubscriptionIDs))); got != want {
					t.Fatalf("%v, session expiry %d: a copy has the identifiers %s, want %s", test.flags, expiry, got, want)
				}
			}
			c.ExpectNothing()
			c.Disconnect()
		}
	}
}
