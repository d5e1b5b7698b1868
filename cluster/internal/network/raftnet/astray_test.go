package raftnet

import (
	"net"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestNameOfFormerAddress: the name servers still have the address that a node had before it was started
// again, as in Kubernetes for half a minute. Gossip has heard the node from its new one. The node is reached
// at the new address.
func TestNameOfFormerAddress(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		bk := newBook()
		a := startMember(t, bk, nil, "a", "d1")
		b := startMember(t, bk, nil, "b", "d2")
		answerAll(b, agree)
		there := bk.addrs["b"][0]
		_, port, _ := net.SplitHostPort(there)
		named := net.JoinHostPort("b.invalid", port)
		bk.set("b", named)
		a.pool.cfg.Heard = func(node, hostport string) []string {
			if node != "b" || hostport != named {
				t.Errorf("asked for %s at %s", node, hostport)
			}
			return []string{there}
		}
		if err := heartbeat(a, "b/d2", 1); err != nil {
			t.Fatal(err)
		}
		one, err := a.pool.Conn("b", Control)
		if err != nil {
			t.Fatal(err)
		}
		if two, err := a.pool.Conn("b", Control); err != nil || two != one {
			t.Errorf("a connection that works is replaced: %v", err)
		}
	})
}
