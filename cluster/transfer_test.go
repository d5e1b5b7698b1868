package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/routing"
)

// addShards gives the cluster more shards, and returns what waits until all of them have their slots.
func (c *testCluster) addShards(parts int) (divided func()) {
	c.t.Helper()
	eventually(c.t, "add shards", func() error {
		n := c.up()[0]
		if n.view.Shards() == parts {
			return nil // the first attempt was carried out, and its answer got lost
		}
		_, err := n.control.AddShards(context.Background(), uint32(parts), true)
		return err
	})
	c.parts = parts
	return func() {
		c.t.Helper()
		eventually(c.t, "all shards have their slots", func() (err error) {
			for _, n := range c.up() {
				n.view.Read(func(d *routing.Machine) {
					if _, now := d.Transfers(); now != nil || d.PlanTransfer(directory.Slots) != nil {
						err = fmt.Errorf("%s: transfers are left", n.config.NodeID)
					}
				})
			}
			return err
		})
	}
}

// TestShardsAreAdded adds shards while clients publish and subscribe.
func TestShardsAreAdded(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := newScenario(t, 3, 2)
	l := c.load("n1", "n2")
	divided := c.addShards(4)
	divided()
	l.end("n2")
	moved := 0
	for _, n := range c.up() {
		n.view.Read(func(d *routing.Machine) {
			for slot := range directory.Slots {
				moved += int(d.ShardOfSlot(slot) / 3)
			}
		})
	}
	if moved != 3*directory.Slots/2 {
		t.Error(errors.New("the new shards do not have half of the slots"))
	}
}

// transferSteps are those at which a node may die. Most of them are the directory's leader's; the
// sessions arrive at the leader of the new shard.
var transferSteps = []string{"begin", "quiet", "copy", "arrival", "routes", "end"}

// TestNodesDieInATransfer kills a node, sometimes all, while sessions and retained messages move to another
// shard and clients go on with what they do. SHOAL_CHAOS=long kills at every step, also in clusters of 5 and 7 nodes.
func TestNodesDieInATransfer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	seed := fromEnv(t, "SHOAL_TEST_SEED", rand.Uint64N(1<<32))
	t.Logf("SHOAL_TEST_SEED=%d", seed)
	long, nodes := os.Getenv("SHOAL_CHAOS") == "long", 3
	if long {
		nodes += 2 * int(seed%3)
	}
	r := newRun(t, nodes, 2, seed)
	a := r.startArchive()
	rng := r.rng(1000)
	steps := slices.Clone(transferSteps)
	rng.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	if !long {
		steps = steps[:2]
	}
	for _, step := range steps {
		victims := []string{r.anyNode(rng)}
		if rng.IntN(4) == 0 {
			victims = slices.Clone(r.c.names)
		}
		r.dieAt(step, victims)
	}
	r.finish()
	a.finish()
	t.Log(r.h.summary())
}

// dieAt adds a shard, kills nodes at the next transfer's step, and starts them again.
func (r *run) dieAt(step string, victims []string) {
	at, dead := make(chan struct{}), make(chan struct{})
	var once sync.Once
	r.c.net.mu.Lock()
	r.c.net.step = func(ctx context.Context, _, what string) {
		if what != step {
			return
		}
		once.Do(func() { close(at) })
		select {
		case <-dead:
		case <-ctx.Done():
		}
	}
	r.c.net.mu.Unlock()
	divided := r.c.addShards(r.c.parts + 1)
	wait(r.t, "a transfer gets to "+step, at)
	r.t.Logf("%q: %v die", step, victims)
	for _, name := range victims {
		r.kill(name)
	}
	close(dead)
	for _, name := range victims {
		r.c.start(name)
	}
	divided()
}
