package cluster

import (
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestNewcomerWithoutMajority: a new node comes while the directory has no majority. It does not know the
// directory's voters yet, so it cannot say which of them are missing, and says what it waits for.
func TestNewcomerWithoutMajority(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.settled()
		c.kill("n2")
		c.kill("n3")
		n := c.grow("n4")
		eventually(t, "n4 says what it waits for", func() error {
			if unready(n, "waiting to be accepted by the cluster") == nil { // a leader that has lost its followers may still answer
				return nil
			}
			return unready(n, "announcing this process to the directory")
		})
		c.start("n2")
		eventually(t, "n4 is ready", n.Ready)
	})
}
