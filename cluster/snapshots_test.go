package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// restoreSnapshots copies the running nodes' disks, that of n3 after between has run. It stops all nodes and puts the copies back.
// A subscriber has been offline since before the first copy.
func restoreSnapshots(t *testing.T, between func(c *testCluster)) (c *testCluster, reader string) {
	c = newCluster(t, 3, 2)
	reader = c.clientIn(1, "reader")
	x := c.node("n1").open(t, reader, false, 3600)
	x.subscribe("t", 1)
	c.hangUp(x)
	c.settled()
	copies := map[string]string{"n1": c.copyDisk("n1"), "n2": c.copyDisk("n2")}
	between(c)
	c.settled()
	copies["n3"] = c.copyDisk("n3")
	c.kill("n1", "n2", "n3")
	for name, copied := range copies {
		c.putBack(name, copied)
	}
	return c, reader
}

func (c *testCluster) publishSome(node, prefix string) (payloads []string) {
	x := c.node(node).open(c.t, "sensor-"+prefix, true, 0)
	for i := range 20 {
		payloads = append(payloads, fmt.Sprint(prefix, i))
		x.publish("t", 1, payloads[i])
	}
	c.hangUp(x)
	return payloads
}

// TestNewestSnapshotStartsLast: the two older disks go on, and acknowledge messages. The newest disk then has another history.
// It leads nothing, is moved aside, and the messages stay.
func TestNewestSnapshotStartsLast(t *testing.T) {
	skipIfShort(t)
	elections := func(c *testCluster, count int) {
		for range count {
			leader := c.leader(1)
			c.lead(1, map[bool]string{true: "n2", false: "n3"}[leader == "n3"])
		}
	}
	for name, between := range map[string]func(*testCluster){
		"a checkpoint of the same term": func(c *testCluster) {
			c.publishSome("n1", "old")
			c.settled()
			c.must(c.node("n3").replicas.Get(1).Checkpoints.Write())
		},
		"the next term, not applied": func(c *testCluster) { elections(c, 1); c.publishSome("n1", "old") },
		"later terms, not applied":   func(c *testCluster) { elections(c, 9); c.publishSome("n1", "old") },
		"later boots of the others": func(c *testCluster) {
			for range 2 {
				c.kill("n1")
				eventually(c.t, "n1 is ready", c.start("n1").Ready)
			}
			elections(c, 9)
			c.must(c.node("n3").replicas.Get(0).Checkpoints.Write())
		},
	} {
		runCase(t, name, func(t *testing.T) {
			c, reader := restoreSnapshots(t, between)
			c.start("n1")
			c.start("n2")
			c.ready()
			want := c.publishSome("n2", "new")

			old := c.start("n3").disk
			eventually(t, "n3 is told", func() error {
				if err := c.node("n3").Live(); err == nil || !strings.Contains(err.Error(), "another history") {
					return errors.Join(errors.New("it lives"), err)
				}
				return nil
			})
			c.kill("n3")
			c.startAgain("n3")
			c.replaced("n3", old)
			c.lead(1, "n3")
			c.node("n3").open(t, reader, false, 3600).expect(want...)
		})
	}
}

// TestOtherHistoryGivesNoQuorum: after all have restarted, the newest disk meets only one of the two that have gone on.
// They elect no leader, and no disk is given up, until the third is back.
func TestOtherHistoryGivesNoQuorum(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, reader := restoreSnapshots(t, func(c *testCluster) {
			for _, name := range slices.Repeat([]string{"n2", "n3"}, 5) {
				c.lead(1, name)
			}
			c.publishSome("n1", "old")
		})
		c.start("n1")
		c.start("n2")
		c.ready()
		want := c.publishSome("n2", "new")
		c.kill("n1", "n2")

		c.start("n3")
		c.start("n1")
		for range 300 {
			time.Sleep(100 * time.Millisecond)
			for _, n := range c.up() {
				if g := n.replicas.Get(1); g != nil && g.Leads() || n.Live() != nil {
					t.Fatalf("%s leads the shard, or has stopped: %v", n.config.NodeID, n.Live())
				}
			}
		}
		eventually(t, "n2 is ready", c.start("n2").Ready)
		eventually(t, "n3 stops", func() error {
			if c.node("n3").Live() == nil {
				return errors.New("it lives")
			}
			return nil
		})
		c.kill("n3")
		c.node("n1").open(t, reader, false, 3600).expect(want...)
	})
}
