package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestFormerFoundersRestart: a shard has left two of its three founders, and all nodes stop before the
// directory's next checkpoint. When they are back, the two must not elect a leader of an empty shard: it
// would delete the log of the third.
func TestFormerFoundersRestart(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		id := c.clientIn(1, "kept")
		c.grow("n4")
		c.grow("n5")
		c.ready()
		for _, n := range c.up() { // as each 10 seconds
			if err := n.replicas.Get(0).Checkpoints.Write(); err != nil {
				t.Fatal(err)
			}
		}
		begin := time.Now()
		for _, name := range []string{"n1", "n2"} {
			c.operate("drain", name, false)
			eventually(t, name+" has deleted its replica", func() error {
				if n := c.node(name); slices.Contains(n.dir.Groups(), 1) || n.replicas.Get(1) != nil {
					return fmt.Errorf("groups %v", n.dir.Groups())
				}
				return nil
			})
		}
		x := c.node("n3").open(t, id, false, 1000)
		x.subscribe("a", 1)
		t.Log("moved after", time.Since(begin))
		c.kill(c.names...)
		for _, name := range c.names {
			c.start(name)
		}
		c.ready()
		if x := c.node("n3").open(t, id, false, 1000); !x.opened.Present {
			for _, n := range c.up() {
				if g := n.replicas.Get(1); g != nil {
					t.Logf("%s: leads %v, %+v", n.config.NodeID, g.Leads(), g.Status())
				}
			}
			t.Error("the session is lost")
		}
	})
}
