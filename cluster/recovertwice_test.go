package cluster

import (
	"errors"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestRecoverTwice: a node whose disk was recovered twice lets clients in, although a node with a disk
// of the lost cluster is back. It is not told to delete the only good disk.
func TestRecoverTwice(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.kill(c.names...)
		for range 2 {
			if _, err := Recover(c.path("n3"), nil); err != nil {
				t.Fatal(err)
			}
		}
		c.start("n1")
		n3 := c.start("n3") // is to join n1
		eventually(t, "n3 is ready", n3.Ready)
		eventually(t, "n3 has met n1", func() error {
			if foreign, _ := n3.gossip.Foreign(""); len(foreign) == 0 {
				return errors.New("not yet")
			}
			return nil
		})
		if err := n3.Stray(); err != nil {
			t.Error(err)
		}
		c.kill("n1")
	})
}
