package scenario_test

import (
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// TestUsedDataDirectory: a node was a cluster of its own, and shall join another one now. It lets no
// client in: what they publish would reach nobody.
func TestUsedDataDirectory(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		c := servertest.NewCluster(t, servertest.Options{Founders: 2, Flags: []string{"--shards=1", "--bootstrap-expect=1"}, Without: []string{"join"}}).Start()
		a, used := c.Process(0), c.Machine(1)
		must(used.Stop())
		used.Flags = []string{"--join=" + a.Node().GossipAddr()}
		b := launch(used)
		time.Sleep(30 * time.Second)
		eventually(t, "the node says what is wrong", func() bool {
			err := b.Ready()
			return err != nil && strings.Contains(err.Error(), "another cluster than n1: to join it, start with an empty data directory")
		})
		if accepts(b) {
			t.Error("clients can connect to the node in the wrong cluster")
		}
		if err := a.Ready(); err != nil || !accepts(a) {
			t.Errorf("the other cluster is disturbed: %v", err)
		}
	})
}

// TestRemovedNodeClosesItsPorts: a load balancer that only tests ports would send all new clients to
// a removed node, because it has the fewest.
func TestRemovedNodeClosesItsPorts(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1).Start()
		c.AddMachine().Name = "b"
		a, b := c.Process(0), c.Start().Process(1)
		if !accepts(b) {
			t.Fatal("the new node accepts no clients")
		}
		if _, err := a.Node().Operate(t.Context(), "remove", "b", true); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the removed node closes its port", func() bool { return !accepts(b) })
		if !accepts(a) {
			t.Error("the other node accepts no clients")
		}
	})
}
