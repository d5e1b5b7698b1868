package e2e

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestChaosKill: nothing acknowledged is lost, nothing of QoS 2 doubled and
// order kept when random nodes die by kill -9 and come back, again and again.
func TestChaosKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	eachChaosCluster(t, func(t *testing.T, c *cluster) {
		r := chaosConfig(t, 4, 10_000)
		l := startLoad(t, c, r.load())
		kills := r.again(t, l.ackedNow, func(rng *rand.Rand) {
			c.killOne(rng)
			// Mostly it may come back before the next one dies; else a quorum is
			// gone for a while.
			if rng.IntN(4) > 0 {
				c.awaitReady()
			}
		})
		c.serve()
		v := l.finish()
		c.awaitEqual()
		t.Logf("%d kills", kills)
		if v.acked < r.acked {
			t.Errorf("%d acknowledged, want %d", v.acked, r.acked)
		}
	})
}

// TestChaosFreeze: the same with processes that stop for 3 to 10 s and go on
// with whatever waits in their buffers.
func TestChaosFreeze(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	eachChaosCluster(t, func(t *testing.T, c *cluster) {
		r := chaosConfig(t, 2, 1_000)
		lc := r.load()
		lc.patient = true
		l := startLoad(t, c, lc)
		freezes := r.again(t, l.ackedNow, func(rng *rand.Rand) {
			c.freezeOne(rng, 3*time.Second, 10*time.Second)
			if rng.IntN(4) > 0 {
				c.awaitReady()
			}
		})
		c.serve()
		l.finish()
		c.awaitEqual()
		t.Logf("%d freezes", freezes)
	})
}
