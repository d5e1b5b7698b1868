package e2e

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/mqtttest"
	"github.com/shoalmq/shoal/broker/packet"
)

// partition is a set of one-way cuts.
type partition struct {
	name string
	cuts [][2]*node
	// minority is the node that cannot be served any more, nil if a majority
	// holds for everyone in some way.
	minority *node
}

// partitions are the kinds of trouble that three nodes can have.
func (i *island) partitions() []partition {
	a, b, c := i.nodes[0], i.nodes[1], i.nodes[2]
	return []partition{
		{"isolated node " + a.name, [][2]*node{{a, b}, {b, a}, {a, c}, {c, a}}, a},
		{"one way " + b.name + " to " + c.name, [][2]*node{{b, c}}, nil},
		{"split pair " + b.name + " " + c.name, [][2]*node{{b, c}, {c, b}}, nil},
		{"isolated node " + c.name, [][2]*node{{c, a}, {a, c}, {c, b}, {b, c}}, c},
		{"deaf node " + b.name, [][2]*node{{a, b}, {c, b}}, b},
		{"dumb node " + c.name, [][2]*node{{c, a}, {c, b}}, c},
	}
}

// TestPartitions: with the network between nodes cut in every way and clients on
// all sides, a minority stops acknowledging within its lease and comes back by
// itself, and nothing is lost, doubled or out of order.
func TestPartitions(t *testing.T) {
	skipIfShort(t)
	inNamespaces(t, func(t *testing.T) {
		run := chaosConfig(t, 2, 0)
		i := startIsland(t, 6)
		l := startLoad(t, i.cluster, run.load())
		all := i.partitions()
		next := all[0] // the most important one always
		rounds := run.again(t, l.ackedNow, func(rng *rand.Rand) {
			i.suffer(next, rng)
			next = all[rng.IntN(len(all))]
		})
		i.serve()
		l.finish()
		i.awaitEqual()
		t.Logf("%d partitions", rounds)
	})
}

// suffer makes a partition, looks at the minority, and ends it.
func (i *island) suffer(p partition, rng *rand.Rand) {
	i.t.Helper()
	pids := map[*node]int{}
	for _, n := range i.nodes {
		pids[n] = n.pid()
	}
	for _, c := range p.cuts {
		i.cut(c[0], c[1])
	}
	begin := time.Now()
	if p.minority != nil {
		eventually(i.t, p.name+": unready", func() error { return unready(p.minority) })
		unreadyAfter := time.Since(begin)
		refusals(i.t, p.minority, packet.V5, nil)
		i.acknowledgesNothing(p.minority)
		i.t.Logf("%s: unready after %v", p.name, unreadyAfter.Round(10*time.Millisecond))
	} else {
		i.t.Log(p.name)
	}
	pause(rng, time.Second, 10*time.Second)
	for _, c := range p.cuts {
		i.mend(c[0], c[1])
	}
	healed := time.Now()
	i.awaitReady()
	i.t.Logf("%s: all ready %v after its end", p.name, time.Since(healed).Round(10*time.Millisecond))
	for _, n := range i.nodes {
		if n.pid() != pids[n] {
			i.t.Errorf("node %s was restarted", n.name)
		}
	}
}

// acknowledgesNothing checks that no client gets in.
func (i *island) acknowledgesNothing(n *node) {
	c, err := mqtttest.Dial(n.mqtt, packet.V5, dialTimeout)
	if err != nil {
		return
	}
	defer c.Close()
	ack, err := c.Connect(packet.Connect{ClientID: "minority", CleanStart: true}, connackTimeout)
	if err == nil && ack.Code == packet.CodeSuccess {
		i.t.Errorf("node %s is cut off and takes a client", n.name)
	}
}
