package cluster

import (
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// TestCheckpointsAreSpread: groups that change together all get their checkpoints in time, but not together.
func TestCheckpointsAreSpread(t *testing.T) {
	t.Setenv("SHOAL_TEST_CHURN", "") // would force checkpoints
	worldtest.Run(t, func(t *testing.T) {
		const shards, limit = 24, 13 * time.Second
		c := newCluster(t, 1, shards)
		n := c.node("n1")
		for id := range uint32(shards) {
			n.open(t, c.clientIn(id+1, "device"), true, 1000)
		}
		unsaved := map[*raftgroup.Replica]uint64{}
		for _, g := range n.replicas.All() {
			unsaved[g] = g.Applied()
		}
		for began := time.Now(); len(unsaved) > 0; time.Sleep(40 * time.Millisecond) {
			before := len(unsaved)
			for g, applied := range unsaved {
				if m, _ := g.State().Marker(); m.Index >= applied {
					delete(unsaved, g)
				}
			}
			if together := before - len(unsaved); together >= shards/2 {
				t.Fatalf("%d groups wrote their checkpoints at once", together)
			}
			if time.Since(began) > limit {
				t.Fatalf("%d groups have no checkpoint after %v", len(unsaved), limit)
			}
		}
	})
}
