package cluster

import (
	"errors"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// limited waits until all replicas of a shard have the limits given, where any are.
func (c *testCluster) limited(id uint32, want shard.Limits) {
	c.t.Helper()
	eventually(c.t, "limits of "+shoalpb.GroupName(id), func() error {
		for _, n := range c.up() {
			var have shard.Limits
			g := leader.Replica{Replica: n.replicas.Get(id)}
			if !g.Exists() {
				continue
			}
			g.Read(func(m *leader.Machine) { have = m.Limits() })
			if want.Or(have) != have {
				return fmt.Errorf("%s has %+v", n.config.NodeID, have)
			}
		}
		return nil
	})
}

// TestLimitsDiffer: nodes whose configurations differ have equal replicas. The limits
// are those of the shard's leader, and change with it while clients publish; what is
// there stays.
func TestLimitsDiffer(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		most := map[string]uint64{"n1": 2, "n2": 4, "n3": 3}
		c := newCluster(t, 3, 1, func(c *Config) { c.MaxRetainedMessages = most[c.NodeID] })
		pub := c.at("n1").open(t, "pub", true, 0)
		said := make(chan error, 1)
		kept := 0
		for _, leader := range []string{"n1", "n2", "n3"} {
			c.lead(1, leader)
			c.limited(1, shard.Limits{RetainedMessages: most[leader]})
			for i := range 3 {
				var want error
				if kept >= int(most[leader]) {
					want = session.ErrRetainFull
				} else {
					kept++
				}
				pub.link.Publish(retainedMessage(fmt.Sprintf("%s/%d", leader, i), 1, "x"), func(err error) { said <- err })
				if err := wait(t, "PUBACK", said); !errors.Is(err, want) {
					t.Fatalf("%s leads, %d are kept: %v, want %v", leader, kept, err, want)
				}
			}
		}
		c.settled()
		if n := c.stats(1).Retained; n != 4 {
			t.Errorf("%d retained messages, want 4", n)
		}
	})
}

// TestLimitsOfAddedShards: when shards are added, each gets its part of the limits.
func TestLimitsOfAddedShards(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 2, func(c *Config) { c.MaxSessions, c.MaxRetainedMessages = 100, 10 })
		c.limited(1, shard.Limits{Sessions: 50, RetainedMessages: 5})
		c.addShards(4)()
		for id := range uint32(4) {
			c.limited(id+1, shard.Limits{Sessions: 25, RetainedMessages: 3})
		}
	})
}

// TestLargeWill: a Will that its shard would refuse does not get into the log.
func TestLargeWill(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(c *Config) { c.MaxWillBytes = 1000 })
		r := willOf("c", 0, 60, false)
		r.Will.Message.Payload = make([]byte, 1001)
		log := c.node("n1").replicas.Get(1).Checkpoints
		before := log.Logged()
		said := make(chan error, 1)
		c.node("n1").Open(r, nil, func(_ session.Link, _ session.Opened, err error) { said <- err })
		if err := wait(t, "CONNACK", said); !errors.Is(err, session.ErrQuota) {
			t.Errorf("the client was told %v", err)
		}
		if took := log.Logged() - before; took > 1000 {
			t.Errorf("the log took %d bytes", took)
		}
	})
}
