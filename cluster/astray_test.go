package cluster

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// newNeighbours starts two clusters. Once astray is set, our next connection for data to n2 goes to their n2.
func newNeighbours(t *testing.T) (ours, theirs *testCluster, astray *atomic.Bool) {
	theirs, astray = newCluster(t, 2, 1), &atomic.Bool{}
	ours = newCluster(t, 2, 1, func(c *Config) {
		dial := c.Net.Dial
		c.Net.Dial = func(ctx context.Context, to DialTarget) (net.Conn, error) {
			if to.Class == raftnet.Data && to.Node == "n2" && astray.Swap(false) {
				return theirs.net.world.Stack(0).Dial(ctx, theirs.node("n2").rpcAddr)
			}
			return dial(ctx, to)
		}
	})
	return ours, theirs, astray
}

// TestNodeOfAnotherClusterAnswers: the name of a node leads to a node of another cluster that has the same
// name, as when two clusters share a network of containers, or an address is given to another one. What is
// sent there must not be taken, and not be acknowledged.
func TestNodeOfAnotherClusterAnswers(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		ours, theirs, astray := newNeighbours(t)
		for _, c := range []*testCluster{ours, theirs} {
			c.lead(1, "n2")
			c.ready()
		}
		sub := ours.node("n2").open(t, "sub", true, 3600)
		sub.subscribe("a", 1)
		other := theirs.node("n2").open(t, "sub", true, 3600)
		other.subscribe("a", 1)
		p, q := ours.node("n1").open(t, "pub", true, 100), theirs.node("n1").open(t, "pub", true, 100)
		for range 20 { // so that theirs knows more commands of its n1
			q.publish("a", 1, "theirs")
		}
		p.publish("a", 1, "1")
		sub.expect("1")

		astray.Store(true)
		ours.node("n1").pool.Forget("n2")
		p.publish("a", 1, "2")
		if astray.Load() {
			t.Fatal("no connection went astray")
		}
		p.publish("a", 1, "3")
		sub.expect("1", "2", "3")
		for _, m := range other.in.payloads() {
			if m != "theirs" {
				t.Errorf("the other cluster got %q", m)
			}
		}
	})
}

// TestNamesWithoutAddresses: the name servers do not know the nodes' names, or not yet. Gossip knows where they are.
func TestNamesWithoutAddresses(t *testing.T) {
	skipIfShort(t)
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("there is no name server")
	}}
	// The first lookup makes global channels, which must not belong to a bubble.
	if _, err := net.LookupHost("n1.invalid"); err == nil {
		t.Fatal("the name has an address")
	}
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1, func(c *Config) { c.AdvertiseHost = c.NodeID + ".invalid" })
		sub := c.node("n2").open(t, "sub", true, 3600)
		sub.subscribe("a", 1)
		c.node("n1").open(t, "pub", true, 100).publish("a", 1, "1")
		sub.expect("1")
	})
}

// TestAnnounceAtAnotherCluster: a node that starts again asks a node of another cluster first, see above. It does
// not stop.
func TestAnnounceAtAnotherCluster(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		ours, theirs, astray := newNeighbours(t)
		theirs.lead(0, "n2")
		n := ours.node("n1")
		if err := n.shut(); err != nil {
			t.Fatal(err)
		}
		astray.Store(true)
		again := ours.start("n1")
		eventually(t, "it serves", func() error {
			if err := again.Live(); err != nil {
				t.Fatalf("it has stopped: %v", err)
			}
			return again.Ready()
		})
		if astray.Load() {
			t.Error("no connection went astray")
		}
	})
}
