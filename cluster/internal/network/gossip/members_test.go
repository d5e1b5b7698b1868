package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
	"pgregory.net/rapid"
)

// TestProcessOfNode: while a former process still counts as living, and whatever others say,
// the process of a node is shown that has proved itself, else the latest, in whichever order
// they were met; another disk's boots are not comparable.
func TestProcessOfNode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := &table{name: "self", meta: Meta{Node: "a", Disk: "1", Boot: 5, RPCAddr: "a:5"}, members: make(map[string]*entry)}
		g.process = func(node string) (string, uint64) {
			return map[string]string{"a": "1", "c": "4", "d": "5", "e": "6"}[node], map[string]uint64{"a": 4, "c": 2, "d": 2, "e": 1}[node]
		}
		metas := rapid.Permutation([]Meta{
			g.meta,
			{Node: "a", Disk: "1", Boot: 4, RPCAddr: "a:4"},
			{Node: "a", Disk: "1", Boot: 9, RPCAddr: "a:9"},
			{Node: "b", Disk: "2", Boot: 1, RPCAddr: "b:1"},
			{Node: "b", Disk: "2", Boot: 2, RPCAddr: "b:2"},
			{Node: "b", Disk: "3", Boot: 1, RPCAddr: "b3:1"},
			{Node: "c", Disk: "4", Boot: 1, RPCAddr: "c:1"},
			{Node: "c", Disk: "4", Boot: 2, RPCAddr: "c:2"},
			{Node: "c", Disk: "4", Boot: 9, RPCAddr: "c:9"},
			{Node: "c", Disk: "x", Boot: 9, RPCAddr: "cx:9"},
			{Node: "d", Disk: "5", Boot: 1, RPCAddr: "d:1"}, // that node had another boot since
			{Node: "e", Disk: "7", Boot: 1, RPCAddr: "e:1"}, // it has a new disk
		}).Draw(t, "order")
		for i, m := range metas {
			name := fmt.Sprint(i)
			if m == g.meta {
				name = g.name
			}
			g.members[name] = &entry{meta: m, hasMeta: true, arrival: uint64(i + 1)}
		}
		var shown []string
		for _, m := range g.Members() {
			shown = append(shown, m.RPCAddr)
		}
		slices.Sort(shown)
		if want := []string{"a:5", "b3:1", "b:2", "c:2", "d:1", "e:1"}; !slices.Equal(shown, want) {
			t.Fatalf("shown: %v, not %v", shown, want)
		}
		if addrs := g.addresses("c"); len(addrs) != 4 {
			t.Fatalf("c may be at %v", addrs)
		}
	})
}

// TestForeignNodes: nodes of another cluster are in gossip by mistake. They are not used, and each is logged
// once, as soon as this node knows its own cluster.
func TestForeignNodes(t *testing.T) {
	log := &strings.Builder{}
	g := &table{
		name: "self", meta: Meta{Node: "a"}, members: map[string]*entry{}, loggedForeign: map[string]bool{},
		log: slog.New(slog.NewTextHandler(log, nil)),
	}
	arrives := func(name string, m Meta) {
		encoded, err := m.encode()
		if err != nil {
			t.Fatal(err)
		}
		g.set(&memberlist.Node{Name: name, Addr: net.IPv4(10, 0, 0, 1), Port: 7946, Meta: encoded})
	}
	nodes := func() (all string) {
		for _, m := range g.Heard() {
			all += m.Node
		}
		return all
	}
	arrives("b1", Meta{Node: "b", ClusterID: "one"})
	arrives("c1", Meta{Node: "c", ClusterID: "two"})
	arrives("d1", Meta{Node: "d"})
	if got := nodes(); got != "abcd" || log.Len() > 0 {
		t.Errorf("before this node has a cluster: %s, logged %q", got, log)
	}
	g.setMeta(Meta{Node: "a", ClusterID: "one"}, nil)
	arrives("c2", Meta{Node: "c", ClusterID: "two", Boot: 2})
	if got := nodes(); got != "abd" || strings.Count(log.String(), "ANOTHER CLUSTER") != 1 {
		t.Errorf("in cluster one: %s, logged %q", got, log)
	}
	g.markJoinTried()
	foreign, looked := g.Foreign("")
	if others, _ := g.Foreign("two"); !looked || !slices.Equal(foreign, []string{"c"}) || len(others) > 0 {
		t.Errorf("nodes of other clusters: %v, and without the former cluster %v", foreign, others)
	}
	g.remove(&memberlist.Node{Name: "b1"})
	g.set(&memberlist.Node{Name: "d1", Addr: net.IPv4(10, 0, 0, 1), Meta: []byte("?")})
	if got := nodes(); got != "a" || strings.Count(log.String(), "cannot decode") != 1 {
		t.Errorf("b has gone, d cannot be read: %s, logged %q", got, log)
	}
	if live := g.liveAddrs(); !live["10.0.0.1:7946"] || live["10.0.0.2:7946"] {
		t.Errorf("gossip is at %v", live)
	}
}

// TestLookup: a join target is a host with or without a port.
func TestLookup(t *testing.T) {
	for target, want := range map[string]string{
		"127.0.0.1": "[127.0.0.1:7946]", "127.0.0.1:99": "[127.0.0.1:99]", "::1": "[[::1]:7946]", "[::1]": "[[::1]:7946]", "[::1]:99": "[[::1]:99]",
	} {
		addrs, err := lookup(t.Context(), target, 7946)
		if got := fmt.Sprint(addrs); err != nil || got != want {
			t.Errorf("%s is at %s, %v; want %s", target, got, err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := lookup(ctx, "a.invalid", 7946); err == nil {
		t.Error("a name is found although nobody waits for it")
	}
}

// TestSettings: while a cluster changes from open to encrypted gossip, it takes one and sends the other.
func TestSettings(t *testing.T) {
	key := make([]byte, 16)
	for _, tc := range []struct {
		c            Config
		takes, sends bool // only what is encrypted
		bind         string
	}{
		{Config{BindAddr: "127.0.0.1:1", Keys: [][]byte{key}}, true, true, "127.0.0.1"},
		{Config{BindAddr: ":1", AdvertiseHost: "127.0.0.1", Keys: [][]byte{key}, TakeOpen: true}, false, true, "0.0.0.0"},
		{Config{BindAddr: "[::1]:1", Keys: [][]byte{key}, TakeOpen: true, SendOpen: true}, false, false, "::1"},
	} {
		tc.c.Log = slog.New(slog.DiscardHandler)
		mc, err := listConfig(tc.c, "a")
		if err != nil {
			t.Fatal(err)
		}
		if mc.GossipVerifyIncoming != tc.takes || mc.GossipVerifyOutgoing != tc.sends || mc.BindAddr != tc.bind || mc.BindPort != 1 {
			t.Errorf("%+v: takes only encrypted gossip %t, sends %t, at %s:%d", tc.c, mc.GossipVerifyIncoming, mc.GossipVerifyOutgoing, mc.BindAddr, mc.BindPort)
		}
	}
	if _, err := listConfig(Config{BindAddr: "127.0.0.1:1", Keys: [][]byte{{1}}, Log: slog.New(slog.DiscardHandler)}, "a"); err == nil {
		t.Error("a key of one byte is taken")
	}
}

// TestReachable: the name of a machine is often that of its loopback interface there. An address that
// others cannot reach is not spread.
func TestReachable(t *testing.T) {
	own, err := ownIP()
	if err != nil {
		t.Skip(err)
	}
	for _, tc := range []struct{ host, addr, bind, want string }{
		{"node-1", "127.0.1.1", "0.0.0.0", own},
		{"node-1", "127.0.1.1", "::", own},
		{"node-1", "127.0.1.1", "127.0.0.1", "127.0.1.1"},
		{"node-1", "10.0.0.1", "0.0.0.0", "10.0.0.1"},
		{"node-1", "", "0.0.0.0", ""},
		{"shoal-0.shoal-headless.default.svc", "192.0.2.1", "0.0.0.0", own}, // of the pod before this one
		{"shoal-0.shoal-headless.default.svc.cluster.local.", "192.0.2.1", "0.0.0.0", own},
		{"shoal-0.shoal-headless.default.svc", own, "0.0.0.0", own},
		{"localhost", "127.0.0.1", "0.0.0.0", "127.0.0.1"},
		{"127.0.0.1", "127.0.0.1", "0.0.0.0", "127.0.0.1"},
	} {
		if got := advertisedAddr(tc.host, tc.addr, tc.bind); got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
