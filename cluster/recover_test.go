package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// TestRecover loses two of three nodes for good and makes a cluster of the third.
// Its durable sessions go on with what they were owed; the lost nodes' disks are
// refused; as empty nodes they join.
func TestRecover(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		var subs []*device
		pub := newDevice(c, "pub")
		for _, id := range []string{"sub-a", "sub-b", "sub-c", "sub-d"} {
			d := newDevice(c, id)
			d.subscribes("a/+", 2, "n2")
			d.hangUp()
			subs = append(subs, d)
		}
		var want []string
		shared := newDevice(c, "shared")
		shared.subscribes("$share/g/a/+", 1, "n2")
		shared.hangUp()
		for _, payload := range []string{"one", "two", "three"} {
			pub.publishes("a/b", 2, payload, "n1")
			want = append(want, payload)
		}
		pub.hangUp()
		c.settled()
		c.kill(c.names...)
		r, err := Recover(c.path("n3"), nil)
		if err != nil || len(r.Kept) != 3 || len(r.Lost) != 0 {
			t.Fatalf("recovered %+v: %v", r, err)
		}
		n3 := c.start("n3")
		eventually(t, "n3 is ready", n3.Ready)
		if now := n3.lifecycle.clusterID(); now != r.ClusterID || now == r.Former {
			t.Errorf("the cluster is %s, recovered %+v", now, r)
		}
		for _, d := range subs[:2] {
			d.gets("n3", want...)
		}
		pub.publishes("a/b", 2, "four", "n3")
		want = append(want, "four")
		for _, d := range subs[:2] {
			d.gets("n3", want...)
		}
		// A disk of the former cluster stays outside.
		n1 := c.start("n1")
		task.Pause(context.Background(), 30*peers.RetryDelay)
		if err := n1.Ready(); err == nil || n1.lifecycle.clusterID() != r.Former {
			t.Errorf("n1 is ready (%v) in cluster %s", err, n1.lifecycle.clusterID())
		}
		c.kill("n3")
		n3 = c.start("n3") // is to join n1
		eventually(t, "n3 lets clients in, although n1 is back", func() error { return errors.Join(n3.Ready(), n3.Stray()) })
		c.kill("n1")
		for _, name := range []string{"n1", "n2"} {
			c.must(os.RemoveAll(c.path(name)))
			c.start(name)
		}
		c.ready()
		c.placed(3, 3, "n1", "n2", "n3")
		for _, d := range append(subs[2:], shared) {
			d.gets("n1", want...)
		}
	})
}

// TestRecoverRefuses what is no disk of a cluster.
func TestRecoverRefuses(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		if _, err := Recover(filepath.Join(t.TempDir(), "none"), nil); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("no directory: %v", err)
		}
		empty := t.TempDir()
		if _, err := Recover(empty, nil); err == nil || !strings.Contains(err.Error(), empty+": there is no data of a node") {
			t.Errorf("an empty directory: %v", err)
		}
		c := newCluster(t, 1, 1)
		if _, err := Recover(c.path("n1"), nil); err == nil || !strings.Contains(err.Error(), "in use") {
			t.Errorf("a running node: %v", err)
		}
	})
}

// TestRecoverFromCopiesOfDifferentAge recovers from a disk on which one shard is
// older than the other, so that each has forgotten, or knows more of, what they
// sent to each other. What is published afterwards arrives all the same.
func TestRecoverFromCopiesOfDifferentAge(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		for id := range uint32(3) {
			c.lead(id, "n1")
		}
		var pubs, subs []*device
		for shard := uint32(1); shard <= 2; shard++ {
			sub, pub := newDevice(c, c.clientIn(shard, "sub")), newDevice(c, c.clientIn(shard, "pub"))
			sub.subscribes("a/+", 2, "n1")
			subs, pubs = append(subs, sub), append(pubs, pub)
		}
		publish := func(what string, count int, nodes ...string) (payloads []string) {
			for i := range count {
				for _, pub := range pubs {
					payload := fmt.Sprint(what, " ", i, " of ", pub.id)
					pub.publishes("a/b", 2, payload, nodes...)
					payloads = append(payloads, payload)
				}
			}
			return payloads
		}
		publish("before", 3, "n1", "n2")
		c.settled()
		c.net.filter(func(m raftnet.Message) (<-chan struct{}, bool) {
			return nil, m.Group == 1 && (strings.HasPrefix(m.To, "n3/") || strings.HasPrefix(m.From, "n3/"))
		})
		publish("forgotten by one", 5, "n1", "n2")
		eventually(t, "n3 has the second shard", func() error {
			if a, b := c.node("n1").replicas.Get(2).Applied(), c.node("n3").replicas.Get(2).Applied(); a != b {
				return fmt.Errorf("applied %d and %d", a, b)
			}
			return nil
		})
		for _, d := range append(subs, pubs...) {
			d.hangUp()
		}
		c.kill(c.names...)
		c.net.heal()
		if _, err := Recover(c.path("n3"), nil); err != nil {
			t.Fatal(err)
		}
		n3 := c.start("n3")
		eventually(t, "n3 is ready", n3.Ready)
		for _, sub := range subs {
			c.must(sub.stay("n3"))
		}
		want := publish("after", 10, "n3")
		late := newDevice(c, c.clientIn(1, "late"))
		late.subscribes("a/+", 1, "n3")
		want = append(want, publish("last", 1, "n3")...)
		for _, sub := range subs {
			eventually(t, sub.id+" gets what came after", func() error {
				if !sub.connected() {
					c.must(sub.stay("n3"))
				}
				got, _ := sub.payloads()
				for _, payload := range want {
					if !slices.Contains(got, payload) {
						return fmt.Errorf("%q has not come", payload)
					}
				}
				return nil
			})
		}
	})
}

// TestRecoverWithLostShards recovers from a disk that has some of the shards: the
// others begin empty. SUBACK still waits until the route is visible: numbers of a stream from before the
// recovery do not count.
func TestRecoverWithLostShards(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 4)
		c.grow("n4")
		c.ready()
		c.operate("rebalance", "", false)
		c.placed(3, 3, "n1", "n2", "n3", "n4")
		for shard := uint32(1); shard <= 4; shard++ { // streams between all shards
			pub, sub := newDevice(c, c.clientIn(shard, "pub")), newDevice(c, c.clientIn(shard, "former"))
			sub.subscribes("a", 2, "n1")
			for range 3 {
				pub.publishes("a", 2, "before", "n1")
			}
			pub.hangUp()
		}
		c.kill(c.names...)
		r, err := Recover(c.path("n4"), nil)
		if err != nil || len(r.Kept) != 3 || len(r.Lost) != 1 {
			t.Fatalf("recovered %+v: %v", r, err)
		}
		n4 := c.start("n4")
		eventually(t, "n4 is ready", n4.Ready)
		var subs []*device
		for shard := uint32(1); shard <= 4; shard++ {
			sub := newDevice(c, c.clientIn(shard, "sub"))
			sub.subscribes("a", 1, "n4")
			subs = append(subs, sub)
		}
		for shard := uint32(1); shard <= 4; shard++ { // whose publisher's session may be lost
			pub := newDevice(c, c.clientIn(shard, "again"))
			pub.publishes("a", 2, pub.id, "n4")
		}
		for _, sub := range subs {
			eventually(t, "all shards get what comes from all shards", func() error {
				if !sub.connected() {
					c.must(sub.stay("n4"))
				}
				if got, faults := sub.payloads(); len(got) != 4 || len(faults) > 0 {
					return fmt.Errorf("got %q, %q", got, faults)
				}
				return nil
			})
		}
		c.placed(1, 1, "n4")
	})
}

// TestRecoverFromMarkedDisks: a mark, also in a directory that was set aside, does not keep a recovery from sound files.
func TestRecoverFromMarkedDisks(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		sub, pub := newDevice(c, "sub"), newDevice(c, "pub")
		sub.subscribes("a", 1, "n2")
		sub.hangUp()
		pub.publishes("a", 1, "a row that can be found", "n1")
		pub.hangUp()
		c.settled()
		c.must(c.node("n1").replicas.Get(1).Checkpoints.Write())
		_ = c.node("n1").dir.Condemn("a row is damaged")
		_ = c.node("n2").superseded(9)
		_ = c.node("n3").dir.Condemn("a flush has failed")
		c.kill(c.names...)
		flip(t, filepath.Join(c.path("n1"), "state-1.db"))
		aside, err := storage.MoveAside(c.path("n3"), time.Now(), "a flush has failed")
		c.must(err)

		if _, err := PlanRecovery(aside, nil, c.path("n1")); err == nil || !strings.Contains(err.Error(), "state-1.db") {
			t.Errorf("with a damaged file: %v", err)
		}
		if _, err := PlanRecovery(c.path("n2"), nil, aside); err != nil {
			t.Error(err)
		}
		if r, err := Recover(aside, nil, c.path("n2")); err != nil || len(r.Kept) != 1 {
			t.Fatalf("recovered %+v: %v", r, err)
		}
		c.changes = append(c.changes, func(config *Config) { config.DataDir = aside })
		eventually(t, "n3 is ready", c.start("n3").Ready)
		sub.gets("n3", "a row that can be found")
	})
}
