package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// newGrown is a cluster that began with one node, as it is installed: without join. The others
// joined it later.
func newGrown(t *testing.T) *testCluster {
	const port = 7946 // the others have it in join, so it stays
	first := hostOf("n1").Addr(port)
	c := newCluster(t, 1, 2, func(c *Config) {
		c.Join, c.BootstrapExpect = []string{first}, 1
		if c.NodeID == "n1" {
			c.Join, c.GossipAddr, c.AdvertiseHost = nil, fmt.Sprint("0.0.0.0:", port), strings.Split(first, ":")[0]
		}
	})
	c.size = 3
	c.grow("n2")
	c.grow("n3")
	c.ready()
	c.placed(3, 3, "n1", "n2", "n3")
	return c
}

// TestDamagedDiskOfFirstNode: the node is told what it lacks, not that it is alone.
func TestDamagedDiskOfFirstNode(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newGrown(t)
		old := c.node("n1").disk
		c.kill("n1")
		flip(t, filepath.Join(c.path("n1"), "log.seg"))
		_, err := c.open("n1")
		var bad *storage.BadDiskError
		if !errors.As(err, &bad) || strings.Contains(err.Error(), "restore") || !strings.Contains(err.Error(), "join") {
			t.Errorf("opening says %v", err)
		}
		// What the error says works.
		c.changes = append(c.changes, func(x *Config) { x.Join = []string{c.node("n2").GossipAddr()} })
		c.start("n1")
		c.replaced("n1", old)
	})
}

// TestLostDiskOfFirstNode: with an empty disk the node does not create another cluster beside its own.
func TestLostDiskOfFirstNode(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newGrown(t)
		old := c.node("n1").disk
		c.kill("n1")
		c.must(os.RemoveAll(c.path("n1")))
		n1 := c.start("n1")
		eventually(t, "n1 is ready", n1.Ready)
		if a, b := n1.lifecycle.clusterID(), c.node("n2").lifecycle.clusterID(); a != b {
			t.Fatalf("n1 serves clients in cluster %s, the others in %s", a, b)
		}
		c.replaced("n1", old)
	})
}
