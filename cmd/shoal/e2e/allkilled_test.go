package e2e

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestAllKilledAtOnce: all three nodes die at once under load, and come back
// with everything acknowledged, with sessions, subscriptions and QoS 2 state.
//
//test:long
func TestAllKilledAtOnce(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	eachShardCount(t, func(t *testing.T, shards int) {
		nothing := func() {}
		allEndAtOnce(t, newCluster(t, 3, shards), nothing, nothing)
	})
}

// allEndAtOnce kills all nodes again and again under load. It calls cut right after the
// kill, and back before it starts the nodes again.
func allEndAtOnce(t *testing.T, c *cluster, cut, back func()) {
	r := chaosConfig(t, 3, 1_000)
	c.serve()
	l := startLoad(t, c, loadConfig{seed: r.seed, window: 30})
	r.again(t, l.ackedNow, func(*rand.Rand) {
		awaitAcked(l, l.ackedNow()+1_000)
		c.kill(c.nodes...)
		cut()
		back()
		c.start()
		begin := time.Now()
		c.awaitReady()
		t.Logf("all ready %v after they were started", time.Since(begin).Round(time.Millisecond))
	})
	l.finish()
	c.awaitEqual()
}
