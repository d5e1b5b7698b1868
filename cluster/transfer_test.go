package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// addShards gives the cluster more shards, and returns what waits until all of them have their slots.
func (c *testCluster) addShards(parts int) (divided func()) {
	c.t.Helper()
	eventually(c.t, "add shards", func() error {
		n := c.up()[0]
		if n.view.Shards() == parts {
			return nil // the first attempt was carried out, and its answer got lost
		}
		_, err := n.control.AddShards(context.Background(), uint32(parts), true)
		return err
	})
	c.parts = parts
	return func() {
		c.t.Helper()
		eventually(c.t, "all shards have their slots", func() (err error) {
			for _, n := range c.up() {
				n.view.Read(func(d *routing.Machine) {
					if _, now := d.Transfers(); now != nil || d.PlanTransfer(directory.Slots) != nil {
						err = fmt.Errorf("%s: transfers are left", n.config.NodeID)
					}
				})
			}
			return err
		})
	}
}

// TestShardsAreAdded adds shards while clients publish and subscribe.
func TestShardsAreAdded(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		l := c.load("n1", "n2")
		divided := c.addShards(4)
		divided()
		l.end("n2")
		moved := 0
		for _, n := range c.up() {
			n.view.Read(func(d *routing.Machine) {
				for slot := range directory.Slots {
					moved += int(d.ShardOfSlot(slot) / 3)
				}
			})
		}
		if moved != 3*directory.Slots/2 {
			t.Error(errors.New("the new shards do not have half of the slots"))
		}
	})
}
