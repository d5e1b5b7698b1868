package scenario_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/internal/mqttclient"
)

// TestRebalanceClients: clients move from two nodes to a third one, and those with durable sessions
// miss no message.
func TestRebalanceClients(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		nodes := startAll(newCluster(t, 3))
		hub := mqttclient.NewHub()
		t.Cleanup(hub.Close)
		open := func(o mqttclient.Options) *mqttclient.Client {
			t.Helper()
			o.Network = "tcp"
			o.Connect.Version, o.Connect.HasSessionExpiry, o.Connect.SessionExpiry, o.Connect.KeepAlive = packet.V5, true, 3600, 60
			c, err := mqttclient.Open(nodes[0].Context(), hub, o)
			must(err)
			t.Cleanup(func() { c.Close() })
			return c
		}
		// Six clients on a and five on b. The publisher is the first one on c.
		var mu sync.Mutex
		var subscribed atomic.Int32
		got := make([]map[string]bool, 11)
		for i := range got {
			got[i] = make(map[string]bool)
			open(mqttclient.Options{
				Servers:    []string{nodes[i%2].MQTTAddr(), nodes[2].MQTTAddr()},
				Connect:    packet.Connect{ClientID: fmt.Sprint("sub-", i), CleanStart: true},
				Subscribe:  packet.Subscribe{Subscriptions: []packet.Subscription{{Filter: "site/1", QoS: 1}}},
				Subscribed: func() { subscribed.Add(1) },
				Message: func(p *packet.Publish) bool {
					mu.Lock()
					defer mu.Unlock()
					got[i][string(p.Payload)] = true
					return true
				},
			})
		}
		pub := open(mqttclient.Options{Servers: []string{nodes[2].MQTTAddr()}, Connect: packet.Connect{ClientID: "pub", CleanStart: true}})
		sent := 0
		publish := func() {
			t.Helper()
			sent++
			if err := pub.Publish(t.Context(), &packet.Publish{Topic: []byte("site/1"), QoS: 1, Payload: fmt.Append(nil, sent)}); err != nil {
				t.Fatal(err)
			}
		}
		receivedAll := func() bool {
			mu.Lock()
			defer mu.Unlock()
			return !slices.ContainsFunc(got, func(m map[string]bool) bool { return len(m) < sent })
		}
		eventually(t, "subscribed", func() bool { return int(subscribed.Load()) == len(got) })

		if out, err := shoal(nodes[1], "cluster", "rebalance", "--clients"); err != nil || !strings.Contains(out, "until each node has about 4") {
			t.Fatal(out, err)
		}
		eventually(t, "clients on the third node", func() bool {
			publish()
			n, _ := nodes[2].Broker().Population()
			return n >= 4
		})
		if _, err := shoal(nodes[1], "cluster", "rebalance", "--stop"); err != nil && err.Error() != "no clients are being moved" { // it may be over
			t.Error(err)
		}
		publish()
		eventually(t, "all messages", receivedAll)
		if out, err := shoal(nodes[1], "client", "ended"); err != nil || !strings.Contains(out, "this server has more clients than others") {
			t.Errorf("it does not say why clients were moved: %v\n%s", err, out)
		}
	})
}
