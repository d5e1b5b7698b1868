package e2e

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	bench "github.com/shoalmq/shoal/cmd/bench/load"
)

// TestChaosBench: a node is killed under each of the durable loads of make bench. Its clients are
// at the other nodes, and no message of theirs is lost. Nor is one of startLoad's clients, which are
// at all nodes.
//
//test:long
func TestChaosBench(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	flows := []bench.Flow{
		{Subscribers: 20, QoS: packet.QoS1},
		{Subscribers: 20, QoS: packet.QoS2},
		{Subscribers: 60, QoS: packet.QoS1},
		{Subscribers: 20, QoS: packet.QoS1, Rate: 300},
	}
	if !isLong() {
		flows = flows[:1]
	}
	r := chaosConfig(t, len(flows), 0)
	rng := rand.New(rand.NewPCG(r.seed, 2))
	c := newCluster(t, 3, 6).serve()
	l := startLoad(t, c, r.load())
	for _, f := range flows {
		f.Publishers, f.Durable, f.Payload, f.For = f.Subscribers, true, 64, 6*time.Second
		victim := c.nodes[rng.IntN(len(c.nodes))]
		others := slices.DeleteFunc(c.addrs(), func(a string) bool { return a == victim.mqtt })
		ended := make(chan error, 1)
		go func() {
			figures, err := f.Run(bench.Target{Addrs: others})
			t.Logf("QoS %d, %d pairs: %v", f.QoS, f.Subscribers, figures)
			ended <- err
		}()
		pause(rng, 2*time.Second, 4*time.Second)
		victim.kill()
		pause(rng, 500*time.Millisecond, 2*time.Second)
		victim.start()
		if err := <-ended; err != nil {
			t.Errorf("QoS %d, %d pairs: %v", f.QoS, f.Subscribers, err)
		}
		c.awaitReady()
	}
	l.finish()
	c.awaitEqual()
}
