package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestRefusedNodeDeposesNobody: a firewall refuses all connections of a follower, to which that looks like the end of its
// leader's process. When it is back, the leader stays, and so do the clients of the others.
func TestRefusedNodeDeposesNobody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.lead(0, "n1")
		x := c.node("n1").open(t, "stays", true, 0)
		term := c.node("n1").replicas.Get(0).Status().Term
		eachLink("n3", func(a, b string) { c.net.wall(a, b); c.net.wall(b, a) })
		time.Sleep(2 * lease.Normal.Silence())
		c.net.heal()
		c.ready()
		c.settled()
		if now := c.node("n1").replicas.Get(0).Status().Term; now != term || len(x.lost) > 0 {
			t.Errorf("the directory's term went from %d to %d; a client of n1 was closed: %t", term, now, len(x.lost) > 0)
		}
	})
}
