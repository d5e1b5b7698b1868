package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/logformat"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// TestVersionFollowsTheLastNode: a node can go back to the previous release until the last one is upgraded. Each disk
// records the version, so that no start has to look for old nodes.
func TestVersionFollowsTheLastNode(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		version := map[string]uint32{"n1": logformat.OldestWritten, "n2": logformat.OldestWritten, "n3": logformat.OldestWritten}
		c := newCluster(t, 3, 1, func(c *Config) { c.Version = version[c.NodeID] })
		for i, name := range c.names {
			version[name] = 0
			c.kill(name)
			c.start(name)
			c.ready()
			time.Sleep(5 * time.Second)
			want := uint32(logformat.OldestWritten)
			if i == 2 {
				want = logformat.LastFormat
			}
			for _, n := range c.up() {
				if id := n.dir.Identity(); id.ClusterVersion != want || id.Format != storage.Format {
					t.Errorf("with %d nodes upgraded, %s has version %d and format %d", i+1, n.config.NodeID, id.ClusterVersion, id.Format)
				}
			}
		}
	})
}
