package scenario_test

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/cmd/shoal/test/servertest"
)

// settlingTime is how long leaderships may take to find their places.
const settlingTime = 45 * time.Second

// startSites starts the nodes a, b and c with six shards. a and b have a round trip of their own, and c another to both.
func startSites(t *testing.T, ab, toC time.Duration) *servertest.Cluster {
	c := newCluster(t, 3, "--shards=6")
	c.Net.Separate(1, 2, ab)
	c.Net.Separate(1, 3, toC)
	c.Net.Separate(2, 3, toC)
	c.Start()
	time.Sleep(settlingTime)
	return c
}

// leaders returns how many shards each node leads, who leads the directory, and the terms of all groups.
func leaders(c *servertest.Cluster) (shards map[string]int, directory string, terms map[string]uint64) {
	shards, terms = map[string]int{}, map[string]uint64{}
	for _, p := range c.Processes() {
		for _, g := range p.Node().Status().Groups {
			if g.State != "Leader" {
				continue
			}
			if terms[g.Group] = g.Term; g.Group == "directory" {
				directory = p.Machine.Name
			} else {
				shards[p.Machine.Name]++
			}
		}
	}
	return shards, directory, terms
}

// expectLeaders checks the shards of each node and who may lead the directory, and that nothing moves for a while.
func expectLeaders(t *testing.T, c *servertest.Cluster, want, mayLeadDirectory string) {
	t.Helper()
	shards, directory, terms := leaders(c)
	if got := fmt.Sprint(shards); got != "map["+want+"]" || directory == "" || !strings.Contains(mayLeadDirectory, directory) {
		t.Fatalf("the shards have the leaders %s and the directory %q, want %s and one of %s", got, directory, want, mayLeadDirectory)
	}
	time.Sleep(30 * time.Second)
	if _, _, later := leaders(c); !maps.Equal(terms, later) {
		t.Fatalf("leaderships still move: the terms were %v, and are %v", terms, later)
	}
}

// TestFarNodeLeadsNothing: beside two halls, a third site only votes, so that no PUBACK in a hall waits for it.
func TestFarNodeLeadsNothing(t *testing.T) {
	skipIfShort(t)
	for _, far := range []time.Duration{30 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(far.String(), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := startSites(t, 2*time.Millisecond, far)
				expectLeaders(t, c, "a:3 b:3", "ab")
				a := c.Process(0)
				out, _ := shoal(a, "cluster", "members")
				if want := fmt.Sprintf(`from a +- +2\.\d ms +%d\.\d ms`, far.Milliseconds()); !regexp.MustCompile(want).MatchString(out) {
					t.Errorf("want %s in\n%s", want, out)
				}
				for i := range 30 { // in all shards
					leaveSubscribed(a, fmt.Sprint("app", i), "t")
				}
				sensor := a.Dial(packet.V311)
				sensor.Connect(mqtttest.ID("sensor"), mqtttest.KeepAlive(0))
				time.Sleep(time.Second)
				began := time.Now()
				if sensor.Publish("t", "1", 1); time.Since(began) > 15*time.Millisecond {
					t.Errorf("PUBACK takes %v", time.Since(began))
				}
			})
		})
	}
}

// TestFarNodeLeadsWhenNeeded: it leads while both near nodes are unfit, and gives all back afterwards, also the directory.
func TestFarNodeLeadsWhenNeeded(t *testing.T) {
	skipIfShort(t)
	drain := func(t *testing.T, c *servertest.Cluster, i int) (mend func()) {
		expectOutput(t, c.Process(2), "", "cluster", "drain", c.Machine(i).Name)
		return func() { expectOutput(t, c.Process(2), "", "cluster", "undrain", c.Machine(i).Name) }
	}
	fill := func(_ *testing.T, c *servertest.Cluster, i int) (mend func()) { return c.Machine(i).Disk.Fill() }
	kill := func(_ *testing.T, c *servertest.Cluster, i int) (mend func()) {
		c.Machine(i).Kill()
		return func() { _, err := c.Machine(i).Start(); must(err) }
	}
	type fault = func(*testing.T, *servertest.Cluster, int) func()
	for name, faults := range map[string][2]fault{"drained": {drain, drain}, "dead and full": {kill, fill}} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := startSites(t, 2*time.Millisecond, 30*time.Millisecond)
				mendA := faults[0](t, c, 0)
				time.Sleep(settlingTime)
				expectLeaders(t, c, "b:6", "b")
				mendB := faults[1](t, c, 1)
				time.Sleep(settlingTime)
				expectLeaders(t, c, "c:6", "c")
				mendA()
				mendB()
				time.Sleep(settlingTime)
				expectLeaders(t, c, "a:3 b:3", "ab")
			})
		})
	}
}

// TestSlowDiskCountsBeforeDistance: no shard goes to a near node whose disk is slow.
func TestSlowDiskCountsBeforeDistance(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := startSites(t, 2*time.Millisecond, 30*time.Millisecond)
		for i := range 30 {
			leaveSubscribed(c.Process(2), fmt.Sprint("app", i), "t")
		}
		c.Machine(0).Disk.Slow(150 * time.Millisecond)
		publishEachSecond(c.Process(2), "t", settlingTime)
		if shards, _, _ := leaders(c); shards["b"] != 6 {
			t.Errorf("the shards have the leaders %v", shards)
		}
	})
}

// TestCutLinkChangesDistances: while the far site relays between the halls, it is as near to a quorum as they are.
func TestCutLinkChangesDistances(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := startSites(t, 2*time.Millisecond, 30*time.Millisecond)
		mend := []func(){c.Net.Cut(1, 2), c.Net.Cut(2, 1)}
		time.Sleep(settlingTime)
		expectLeaders(t, c, "a:2 b:2 c:2", "abc")
		for _, f := range mend {
			f()
		}
		time.Sleep(settlingTime)
		expectLeaders(t, c, "a:3 b:3", "ab")
	})
}

// TestEqualDistancesStayBalanced: also while one node answers late most of the time, as a busy one does.
func TestEqualDistancesStayBalanced(t *testing.T) {
	skipIfShort(t)
	for _, roundTrip := range []time.Duration{0, 30 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				c := startSites(t, roundTrip, roundTrip)
				_, _, terms := leaders(c)
				for range 7 {
					speedUp := c.Net.Slow(3, 70*time.Millisecond)
					time.Sleep(18 * time.Second)
					speedUp()
					time.Sleep(2 * time.Second)
				}
				if shards, _, later := leaders(c); fmt.Sprint(shards) != "map[a:2 b:2 c:2]" || !maps.Equal(terms, later) {
					t.Errorf("the shards have the leaders %v; the terms were %v, and are %v", shards, terms, later)
				}
			})
		})
	}
}
