package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// TestDiskFormatFollowsTheLastNode: a node can go back to the former release until the last one is upgraded.
func TestDiskFormatFollowsTheLastNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		version := map[string]uint32{"n1": logformat.FormatFlow, "n2": logformat.FormatFlow, "n3": logformat.FormatFlow}
		c := newCluster(t, 3, 1, func(c *Config) { c.Version = version[c.NodeID] })
		for i, name := range c.names {
			version[name] = 0
			c.kill(name)
			c.start(name)
			c.ready()
			time.Sleep(5 * time.Second)
			for _, n := range c.up() {
				if format := n.dir.Identity().Format; (format == storage.Format) != (i == 2) {
					t.Errorf("with %d nodes upgraded, %s has format %d", i+1, n.config.NodeID, format)
				}
			}
		}
	})
}
