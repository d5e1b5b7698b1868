package e2e

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// TestChaosShortage: subscribers stay away until their queues fill the disks, and nodes with little memory are killed before, during
// and after that. Nobody has chosen a policy. So every acknowledged message arrives, and the publishers go on by themselves.
// The clients have QoS 1 and 2. Those with MQTT 3.1.1 wait, and those with MQTT 5 ask for refusals. A long run has real disks in place of a quota.
func TestChaosShortage(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const messageBytes = 16_000
	r, c, diskBytes := chaosConfig(t, 0, 0), newCluster(t, 3, 3), 24<<20
	for _, n := range c.nodes {
		n.configure("limits: {client: {when-stopped: refuse}}")
		if n.flags = append(n.flags, "--memory-limit=192MiB"); isLong() {
			diskBytes = 512 << 20
			n.onDisk(int64(diskBytes))
		} else {
			n.flags = append(n.flags, fmt.Sprint("--max-backlog-bytes=", diskBytes))
		}
	}
	l := startLoad(t, c.serve(), loadConfig{seed: r.seed, window: 10, pace: 20 * time.Millisecond, padding: messageBytes, fillsDisks: true})
	rng, mostThatFit := rand.New(rand.NewPCG(r.seed, 2)), diskBytes/messageBytes
	killOne := func() {
		c.kill(c.nodes[rng.IntN(3)])
		c.serve()
	}
	// awaitRefusal also returns if more is acknowledged than the disks can hold. Then finish names what is lost.
	awaitRefusal := func() {
		t.Helper()
		for before := l.history.Counted(refusals); l.history.Counted(refusals) == before && l.ackedNow() <= mostThatFit; {
			acked := l.ackedNow()
			eventually(t, "a publisher is answered", func() error {
				if l.history.Counted(refusals) == before && l.ackedNow() == acked {
					return fmt.Errorf("none since %d acknowledgements", acked)
				}
				return nil
			})
		}
	}

	awaitAcked(l, 30)
	killOne()
	awaitRefusal()
	killOne()
	awaitRefusal()
	c.kill(c.nodes...)
	c.serve()
	awaitRefusal()

	before, stored := l.ledger.OwedByPublisher(), l.ackedNow()
	t.Logf("%d messages are acknowledged for the absent subscribers", stored)
	if stored > mostThatFit {
		t.Errorf("only %d fit on the disks", mostThatFit)
	}
	l.clients.Recall()
	killOne()
	eventually(t, "all publishers go on", func() error { return l.clients.AllPublishersPassed(before, 100) })
	l.finish()
	c.awaitEqual()
}
