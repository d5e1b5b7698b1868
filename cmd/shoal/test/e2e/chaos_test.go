package e2e

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// TestChaosKill: nothing acknowledged is lost, nothing of QoS 2 is doubled, and order is kept, when one, two or all
// nodes die by kill -9.
func TestChaosKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r, c := chaosConfig(t, 3, 0), newCluster(t, 3, 3).serve()
	l := startLoad(t, c, r.load())
	r.repeat(l, func(round int, rng *rand.Rand) {
		victims := slices.Concat(c.nodes, c.nodes)[rng.IntN(3):][:1+round%3]
		if c.kill(victims...); len(victims) == 1 {
			awaitAcked(l, l.ackedNow()+1000) // more than the windows of all publishers
		}
		c.serve()
	})
	l.finish()
	c.awaitEqual()
}

// TestChaosFreeze: the same with processes that stop for 3 to 10 s and go on
// with whatever waits in their buffers.
//
//test:long
func TestChaosFreeze(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	r, c := chaosConfig(t, 2, 0), newCluster(t, 3, 3).serve()
	clients := r.load()
	clients.patient = true
	l := startLoad(t, c, clients)
	r.repeat(l, func(_ int, rng *rand.Rand) {
		c.nodes[rng.IntN(3)].freeze()
		time.Sleep(time.Duration(3000+rng.IntN(7000)) * time.Millisecond)
		c.serve()
	})
	l.finish()
	c.awaitEqual()
}
