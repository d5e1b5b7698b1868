package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestForgedGossip: somebody who takes part in gossip, and in nothing else, tells later
// processes of the nodes' disks, at addresses where nobody is, and of a node that is none.
// Nodes that come back, at new addresses, are found; nobody else comes in.
func TestForgedGossip(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		cluster := c.nodes["n1"].lifecycle.clusterID()
		forge := func(node, disk string, boot uint64) {
			g, err := gossip.Start(gossip.Config{
				BindAddr: worldtest.Host(0).Addr(0), Transport: c.net.world.Stack(0).Gossip, Join: []string{c.up()[0].GossipAddr()},
				Meta: gossip.Meta{Node: node, Disk: disk, Boot: boot, ClusterID: cluster, RPCAddr: "127.0.0.1:1", Draining: true, Low: true, Format: 1},
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { g.Close(context.Background()) })
		}
		for _, name := range c.names {
			forge(name, c.nodes[name].disk, 1<<40)
			forge(name, "00000000", 1)
		}
		forge("ghost", "00000000", 1)
		eventually(t, "all have heard it", func() error {
			for _, n := range c.up() {
				if heard := n.gossip.Heard(); len(heard) != 3+7 {
					return fmt.Errorf("%s has heard %v", n.config.NodeID, heard)
				}
			}
			return nil
		})
		sub := c.nodes["n1"].open(t, "sub", true, 3600)
		sub.subscribe("a", 1)
		for round, name := range []string{"n2", "n3", "n2"} {
			c.kill(name)
			c.start(name)
			c.ready()
			pub := c.nodes[name].open(t, "pub", true, 0)
			pub.publish("a", 1, fmt.Sprint(round))
		}
		eventually(t, "all have come", func() error {
			if got := sub.in.payloads(); len(got) != 3 {
				return fmt.Errorf("%q", got)
			}
			return nil
		})
		for _, n := range c.up() {
			for _, s := range n.replicas.Get(0).Status().Servers {
				if raftgroup.NodeOf(string(s.ID)) == "ghost" {
					t.Errorf("%s has let the ghost in", n.config.NodeID)
				}
			}
		}
	})
}

// TestFencedNodeIsSeen: a node that was taken for dead comes back with its next boot, and
// gossip tells of that one.
func TestFencedNodeIsSeen(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		boot := c.nodes["n3"].Process().Boot()
		c.net.isolate("n3")
		eventually(t, "n3 is fenced", func() error {
			if _, now := c.nodes["n1"].knownProcess("n3"); !c.nodes["n1"].view.IsFenced(routing.Process{Node: "n3", Boot: boot}) {
				return fmt.Errorf("it has boot %d", now)
			}
			return nil
		})
		c.net.rejoin("n3")
		c.ready()
		eventually(t, "gossip has its next boot", func() error {
			for _, m := range c.nodes["n1"].gossip.Members() {
				if _, known := c.nodes["n1"].knownProcess("n3"); m.Node == "n3" && m.Boot == known && known > boot {
					return nil
				}
			}
			return fmt.Errorf("%v", c.nodes["n1"].gossip.Members())
		})
	})
}

// TestTwoOfOneName: a second process has the name of a node, and a disk of its own. Both
// logs say so, with the other's address, and so does the second one's /readyz. The node goes on.
func TestTwoOfOneName(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		here, there := &lineCount{text: "another process uses this node's id"}, &lineCount{text: "duplicate node-id n1"}
		c := newCluster(t, 3, 2, func(c *Config) {
			if c.NodeID == "n1" {
				c.Log = here.log()
			}
		})
		c.lead(0, "n1") // which the second one cannot ask: it has its name
		config, _ := c.configure("n4")
		config.NodeID, config.Join, config.Log = "n1", []string{c.nodes["n2"].GossipAddr()}, there.log()
		second, err := Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer second.shut()
		eventually(t, "both are told", func() error {
			if here.n.Load() == 0 || there.n.Load() == 0 {
				return fmt.Errorf("the first %d times, the second %d", here.n.Load(), there.n.Load())
			}
			return nil
		})
		eventually(t, "the second one says why it is not ready", func() error {
			if err := second.Ready(); err == nil || !strings.Contains(err.Error(), "duplicate node-id n1") {
				return fmt.Errorf("it says %v", err)
			}
			return nil
		})
		sub, pub := c.nodes["n1"].open(t, "sub", true, 3600), c.nodes["n2"].open(t, "pub", true, 0)
		sub.subscribe("a", 1)
		pub.publish("a", 1, "x")
		eventually(t, "the first one serves", func() error {
			if strings.Join(sub.in.payloads(), "") != "x" {
				return errors.New("nothing has come")
			}
			return nil
		})
	})
}
