package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// startFive starts five nodes with these flags, and a load.
func startFive(t *testing.T, flags ...string) (*cluster, *load) {
	c := newCluster(t, 5, 6)
	for _, n := range c.nodes {
		n.flags = append(n.flags, flags...)
	}
	c.serve()
	l := startLoad(t, c, loadConfig{seed: chaosConfig(t, 0, 0).seed, window: 30, pace: 10 * time.Millisecond})
	awaitAcked(l, 500)
	return c, l
}

// awaitOutput waits until a command of "shoal cluster" that changes nothing prints a text.
func (n *node) awaitOutput(command, want string) {
	n.t.Helper()
	within(n.t, 5*patience, command+" says "+want, func() error {
		out, err := n.operate(command)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("it says\n%s", out)
		}
		return err
	})
}

// sharers returns two nodes that have replicas of the same shard. They are not the first node, which tests ask.
func (c *cluster) sharers() (x, y *node) {
	s, err := c.nodes[0].status()
	must(c.t, err)
	others := slices.DeleteFunc(s.Placement[0].Replicas, func(r string) bool { return strings.HasPrefix(r, "a/") })
	return c.byName(others[0][:1]), c.byName(others[1][:1])
}

// TestTwoOfFiveDieAtOnce: with five replicas the cluster serves on, and loses nothing.
func TestTwoOfFiveDieAtOnce(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, l := startFive(t, "--replicas=5")
	a := c.nodes[0]
	a.awaitOutput("members", "can lose: any 2 nodes")
	c.kill(c.sharers())
	a.awaitOutput("members", "which is down and has 6 replicas: not possible, because every node that is up has a replica already")
	a.awaitOutput("members", "can lose: no node: the next failure")
	awaitAcked(l, l.ackedNow()+2000) // more than the windows of all publishers; each needs all shards with subscribers
	c.serve()
	l.finish()
	c.awaitEqual()
}

// TestTwoOfFiveDieInTurn: two nodes with replicas of the same shard die, and nobody gives a command. The
// replicas of each are made again, so that even a third one may die. All get replicas again when they return.
//
//test:long
func TestTwoOfFiveDieInTurn(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, l := startFive(t, "--repair-after=3s")
	x, y := c.sharers()
	var dead []string
	for _, n := range []*node{x, y} {
		n.kill()
		killed := time.Now()
		dead = append(dead, n.name)
		c.awaitPlaces(3, nil, dead)
		t.Logf("the replicas of %s are made again %v after its death", n.name, time.Since(killed).Round(time.Millisecond))
		c.nodes[0].awaitOutput("members", "can lose: any 1 node")
		awaitAcked(l, l.ackedNow()+1000)
	}
	c.nodes[1+slices.IndexFunc(c.nodes[1:], (*node).running)].kill()
	awaitAcked(l, l.ackedNow()+1000)
	c.serve()
	c.awaitPlaces(3, []string{"a", "b", "c", "d", "e"}, nil)
	c.awaitVoters(5)
	l.finish()
	c.awaitEqual()
}

// TestReplicasChange: shards get five replicas and three again under load.
//
//test:long
func TestReplicasChange(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c, l := startFive(t)
	for _, replicas := range []int{5, 3} {
		_, err := c.nodes[1].operate("replicas", fmt.Sprint("--count=", replicas))
		must(t, err)
		c.nodes[0].awaitOutput("replicas", fmt.Sprintf("replicas: %d, in place for 6 of 6 shards\n\ncan lose: any %d node", replicas, replicas/2))
		awaitAcked(l, l.ackedNow()+500)
	}
	c.awaitPlaces(3, []string{"a", "b", "c", "d", "e"}, nil)
	l.finish()
	c.awaitEqual()
}

// TestRemoveWhileAnotherIsOff: d is drained and off, and e dies. Either can be removed first.
//
//test:long
func TestRemoveWhileAnotherIsOff(t *testing.T) {
	skipIfShort(t)
	for _, order := range []string{"d e", "e d"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			c, l := startFive(t, "--repair-after=off")
			a := c.nodes[0]
			_, err := a.operate("drain", "d", "--wait")
			must(t, err)
			c.byName("d").stop()
			c.byName("e").kill()
			a.awaitOutput("members", "none, because repair-after is off")
			for name := range strings.FieldsSeq(order) {
				_, err := a.operate("remove", name, "--wait")
				must(t, err)
				c.shrink(c.byName(name))
			}
			c.awaitPlaces(3, []string{"a", "b", "c"}, []string{"d", "e"})
			a.awaitOutput("members", "can lose: any 1 node")
			l.finish()
			c.awaitEqual()
		})
	}
}
