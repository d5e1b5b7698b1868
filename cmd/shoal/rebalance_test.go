package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
)

// TestRebalanceClients: clients move from two nodes to a third one, and those with durable sessions
// miss no message.
func TestRebalanceClients(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var used atomic.Uint64
	gossip := []string{unusedAddr(t), unusedAddr(t), unusedAddr(t)}
	dir := t.TempDir()
	nodes := map[string]*daemon{}
	for i, name := range []string{"a", "b", "c"} {
		nodes[name], _ = startInside(t, name, &used, "--gossip-addr="+gossip[i], "--join="+strings.Join(gossip, ","),
			"--bootstrap-expect=3", "--shards=1", "--data-dir="+filepath.Join(dir, name))
	}
	awaitReady(t, slices.Collect(maps.Values(nodes))...)

	hub := mqtt.NewHub()
	t.Cleanup(hub.Close)
	open := func(o mqtt.Options) *mqtt.Client {
		t.Helper()
		o.Network = "tcp"
		o.Connect.Version, o.Connect.HasSessionExpiry, o.Connect.SessionExpiry, o.Connect.KeepAlive = packet.V5, true, 3600, 60
		var c *mqtt.Client
		eventually(t, "connect", new(buffer), func() bool { // a node that loses its leader may not answer
			var err error
			if c, err = mqtt.Open(testContext(t), hub, o); err != nil {
				t.Log(err)
			}
			return err == nil
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	// Six clients on a and five on b. The publisher is the first one on c.
	var mu sync.Mutex
	var subscribed atomic.Int32
	got := make([]map[string]bool, 11)
	for i := range got {
		got[i] = make(map[string]bool)
		open(mqtt.Options{
			Servers:    []string{nodes[[]string{"a", "b"}[i%2]].mqtt(), nodes["c"].mqtt()},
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
	pub := open(mqtt.Options{Servers: []string{nodes["c"].mqtt()}, Connect: packet.Connect{ClientID: "pub", CleanStart: true}})
	sent := 0
	publish := func() {
		t.Helper()
		sent++
		if err := pub.Publish(testContext(t), &packet.Publish{Topic: []byte("site/1"), QoS: 1, Payload: fmt.Append(nil, sent)}); err != nil {
			t.Fatal(err)
		}
	}
	receivedAll := func() bool {
		mu.Lock()
		defer mu.Unlock()
		return !slices.ContainsFunc(got, func(m map[string]bool) bool { return len(m) < sent })
	}
	eventually(t, "subscribed", new(buffer), func() bool { return int(subscribed.Load()) == len(got) })

	ask := func(args ...string) (string, error) {
		return shoal(testContext(t), nil, append(args, "--http-addr", nodes["b"].HTTPAddr())...)
	}
	if out, err := ask("cluster", "rebalance", "--clients"); err != nil || !strings.Contains(out, "until each node has about 4") {
		t.Fatal(out, err)
	}
	eventually(t, "clients on the third node", new(buffer), func() bool {
		publish()
		n, _ := nodes["c"].Broker().Population()
		return n >= 4
	})
	if _, err := ask("cluster", "rebalance", "--stop"); err != nil && err.Error() != "no clients are being moved" { // it may be over
		t.Error(err)
	}
	publish()
	eventually(t, "all messages", new(buffer), receivedAll)
	if out, err := ask("client", "ended"); err != nil || !strings.Contains(out, "this server has more clients than others") {
		t.Errorf("it does not say why clients were moved: %v\n%s", err, out)
	}
}
