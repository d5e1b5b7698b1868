package cluster

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// newRelaying is a cluster whose nodes notice cut links. n1 leads the directory, and each shard is led by its
// preferred replica, as in a cluster that has run for a while.
func newRelaying(t *testing.T, size int) *testCluster {
	net := newNetwork()
	net.relays = true
	c := (&testCluster{t: t, size: size, parts: size, net: net}).begin()
	c.lead(0, "n1")
	leaders := map[string]bool{}
	for id := uint32(1); id <= uint32(size); id++ {
		var preferred string
		c.node("n1").view.Read(func(d *routing.Machine) { preferred = d.Placement(id)[0][:2] })
		c.lead(id, preferred)
		leaders[preferred] = true
	}
	if len(leaders) != size {
		t.Fatalf("only %v lead shards", slices.Sorted(maps.Keys(leaders)))
	}
	return c
}

// servesAll checks that clients of the nodes reach each other in every way: as durable subscribers in each
// shard and as transient ones, with QoS 1 and through outboxes, by retained messages, and by takeovers.
func (c *testCluster) servesAll(round string, nodes ...string) {
	c.t.Helper()
	var subscribers []*client
	for i, node := range nodes {
		subscribers = append(subscribers, c.node(node).open(c.t, round+"-transient-"+node, true, 0))
		for shard := range uint32(c.parts) {
			if (int(shard)+i)%2 == 0 {
				subscribers = append(subscribers, c.node(node).open(c.t, c.clientIn(shard+1, round+node), true, 100))
			}
		}
	}
	for _, s := range subscribers {
		s.subscribe(round+"/live", 2)
	}
	var sent []string
	retained := map[string]string{}
	wanderer := newDevice(c, round+"-wanderer")
	for _, node := range nodes {
		c.must(wanderer.stay(node)) // takes its session over from the node before
		for qos := uint32(1); qos <= 2; qos++ {
			sent = append(sent, fmt.Sprint(node, " QoS ", qos))
			wait(c.t, "an acknowledgement at "+node, wanderer.publish(round+"/live", qos, sent[len(sent)-1]).acked)
			for _, s := range subscribers {
				s.expect(sent...)
			}
		}
		own := map[string]string{}
		for shard := range uint32(c.parts) {
			own[c.topicIn(shard+1, round+"/kept/"+node)] = node
		}
		c.node(node).open(c.t, round+"-keeper", true, 0).retain(own)
		maps.Copy(retained, own)
	}
	for _, node := range nodes {
		if got, err := c.node(node).registers(round + "/kept/#"); err != nil || !maps.Equal(got, retained) {
			c.t.Errorf("retained messages at %s: %v, %v; want %v", node, got, err, retained)
		}
	}
}

// namesLinks waits until the nodes report these links as relayed, and no others.
func (c *testCluster) namesLinks(want ...[2]string) {
	c.t.Helper()
	eventually(c.t, "the cut links are named", func() error {
		got := map[[2]string]bool{}
		for _, m := range c.node("n1").Overview(c.t.Context()).Members {
			for _, l := range m.CutLinks {
				got[[2]string{l.From, l.To}] = l.Via != ""
			}
		}
		if len(got) != len(want) || slices.ContainsFunc(want, func(l [2]string) bool { return !got[l] }) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

// TestScenarioOneLink cuts links between nodes, all of which lead shards. As long as there is a way through other
// nodes, every node serves everything, and the links are named until they are back.
func TestScenarioOneLink(t *testing.T) {
	skipIfShort(t)
	for _, test := range []struct {
		name  string
		links [][2]string
		cut   func(w *network, from, to string)
	}{
		{"between followers", [][2]string{{"n2", "n3"}, {"n3", "n2"}}, (*network).cut},
		{"refused in one direction", [][2]string{{"n2", "n1"}}, (*network).wall},
	} {
		runCase(t, test.name, func(t *testing.T) {
			c := newRelaying(t, 3)
			for _, l := range test.links {
				test.cut(c.net, l[0], l[1])
			}
			c.namesLinks(test.links...)
			c.ready()
			c.servesAll("cut", c.names...)
			c.net.heal()
			c.namesLinks()
			c.ready()
			c.servesAll("healed", c.names...)
		})
	}
}

// The directory's leader connects to the others, but they cannot connect to it. No relay helps, and its heartbeats
// would keep it the leader. It steps aside and says why, and the others serve everything.
func TestScenarioUnreachableLeader(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newRelaying(t, 3)
		stranded := c.node("n1").open(t, "stranded", true, 100)
		c.net.wall("n2", "n1")
		c.net.wall("n3", "n1")
		eventually(t, "n1 is unready", func() error { return unready(c.node("n1"), "n2, n3 cannot connect to this node") })
		wait(t, "the clients of n1 go", stranded.lost)
		eventually(t, "the others go on without n1", func() error {
			if !c.node("n2").view.IsFenced(routing.Process{Node: "n1", Boot: 1}) {
				return errors.New("it is not fenced")
			}
			return errors.Join(c.node("n2").Ready(), c.node("n3").Ready())
		})
		c.servesAll("cut", "n2", "n3")
		if c.node("n1").Ready() == nil {
			t.Error("n1 is ready")
		}
		c.net.heal()
		c.ready()
		c.servesAll("healed", c.names...)
	})
}
