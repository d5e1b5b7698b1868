package cluster

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestLeadershipGoesToNobodySilent: a leader does not hand over to a node that does not answer. Its group
// would take no commands until an election timeout is over.
func TestLeadershipGoesToNobodySilent(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.lead(1, "n3")
		g, frozen := c.node("n3").replicas.Get(1), c.node("n1").self
		silent := func() (yes bool) {
			g.Followers(func(node string, _ uint64, silent time.Duration) {
				yes = yes || node == "n1" && silent >= lease.Normal.Election
			})
			return yes
		}
		eventually(t, "n1 is heard", func() error {
			if silent() {
				return errors.New("it is silent")
			}
			return nil
		})
		c.net.freeze("n1")
		eventually(t, "n1 is silent", func() error {
			if !silent() {
				return errors.New("it was heard lately")
			}
			return nil
		})
		if err := g.Transfer(frozen); err == nil || !strings.Contains(err.Error(), "no answer") {
			t.Errorf("transfer to a frozen node: %v", err)
		}
		eventually(t, "n2 leads", func() error {
			if c.node("n2").replicas.Get(1).Leads() {
				return nil
			}
			return errors.Join(peers.ErrNoLeader, g.Transfer(""))
		})
	})
}
