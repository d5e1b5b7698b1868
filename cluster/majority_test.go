package cluster

import (
	"os"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestLostMajorityIsNamed: two of three disks are lost, and one of these nodes starts with an
// empty one. The node that is left says what is missing, not only that nobody leads.
func TestLostMajorityIsNamed(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.settled()
		for _, name := range []string{"n2", "n3"} {
			c.kill(name)
			c.must(os.RemoveAll(c.path(name)))
		}
		eventually(t, "n1 names both", func() error { return unready(c.node("n1"), "n2 does not answer, n3 does not answer") })
		c.start("n2")
		eventually(t, "n1 names the disk", func() error { return unready(c.node("n1"), "n2 runs with another disk, n3 does not answer") })
		c.kill("n1")
		c.start("n1")
		eventually(t, "so it does after a restart", func() error { return unready(c.node("n1"), "n2 runs with another disk, n3 does not answer") })
	})
}
