package cluster

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/raftnet"
)

// TestNodeOfAnotherClusterAnswers: the name of a node leads to a node of another cluster that has the same
// name, as when two clusters share a network of containers, or an address is given to another one. What is
// sent there must not be taken, and not be acknowledged.
func TestNodeOfAnotherClusterAnswers(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var astray atomic.Pointer[string] // where the next connection to n2 goes
	var went atomic.Int32
	dial := func(ctx context.Context, to string, class raftnet.Class, hostport string) (net.Conn, error) {
		if class == raftnet.Data && to == "n2" {
			if other := astray.Swap(nil); other != nil {
				hostport = *other
				went.Add(1)
			}
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", hostport)
	}
	ours := startCluster(t, 2, 1, nil, func(c *Config) { c.Net = &NetHooks{Dial: dial} })
	theirs := startCluster(t, 2, 1, nil)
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

	addr := theirs.node("n2").listener.Addr().String()
	astray.Store(&addr)
	ours.node("n1").pool.Forget("n2")
	p.publish("a", 1, "2")
	if went.Load() == 0 {
		t.Fatal("no connection went astray")
	}
	p.publish("a", 1, "3")
	sub.expect("1", "2", "3")
	for _, m := range other.in.payloads() {
		if m != "theirs" {
			t.Errorf("the other cluster got %q", m)
		}
	}
}

// TestNamesWithoutAddresses: the name servers do not know the nodes' names, or not yet. Gossip knows where they are.
func TestNamesWithoutAddresses(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 1, nil, func(c *Config) { c.AdvertiseHost = c.NodeID + ".invalid" })
	sub := c.node("n2").open(t, "sub", true, 3600)
	sub.subscribe("a", 1)
	c.node("n1").open(t, "pub", true, 100).publish("a", 1, "1")
	sub.expect("1")
}

// TestAnnounceAtAnotherCluster: a node that starts again asks a node of another cluster first, see above. It does
// not stop.
func TestAnnounceAtAnotherCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	var astray atomic.Pointer[string]
	dial := func(ctx context.Context, to string, class raftnet.Class, hostport string) (net.Conn, error) {
		if other := astray.Load(); class == raftnet.Data && to == "n2" && other != nil && astray.CompareAndSwap(other, nil) {
			hostport = *other
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", hostport)
	}
	ours := startCluster(t, 2, 1, nil, func(c *Config) { c.Net = &NetHooks{Dial: dial} })
	theirs := startCluster(t, 2, 1, nil)
	theirs.lead(0, "n2")
	n := ours.node("n1")
	if err := n.shut(); err != nil {
		t.Fatal(err)
	}
	addr := theirs.node("n2").listener.Addr().String()
	astray.Store(&addr)
	again := ours.start("n1")
	eventually(t, "it serves", func() error {
		if err := again.Live(); err != nil {
			t.Fatalf("it has stopped: %v", err)
		}
		return again.Ready()
	})
	if astray.Load() != nil {
		t.Error("no connection went astray")
	}
}
