package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// TestRecoverWithOtherDisks: two of five disks are lost at once, and with them the majority of some shards. The three
// that are left have all shards between them, some as a checkpoint with a log, some as a log alone. Nothing is lost.
func TestRecoverWithOtherDisks(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		const shards = 5
		c := newCluster(t, 5, shards)
		pub := newDevice(c, "pub")
		var subs []*device
		for shard := uint32(1); shard <= shards; shard++ {
			sub := newDevice(c, c.clientIn(shard, "sub"))
			sub.subscribes("a", 2, "n1")
			sub.hangUp()
			subs = append(subs, sub)
		}
		pub.publishes("a", 2, "one", "n1")
		c.settled()
		for _, n := range c.up() {
			for _, g := range n.replicas.All() {
				if g.ID()%2 == 0 {
					c.must(g.Checkpoints.Write())
				}
			}
		}
		pub.publishes("a", 2, "two", "n1")
		pub.hangUp()
		c.settled()
		c.kill(c.names...)
		r, err := Recover(c.path("n1"), nil, c.path("n2"), c.path("n3"))
		if err != nil || len(r.Kept) != shards || len(r.Lost) != 0 || len(r.Copied) < 2 {
			t.Fatalf("recovered %+v: %v", r, err)
		}
		n1 := c.start("n1")
		eventually(t, "n1 is ready", n1.Ready)
		for _, sub := range subs {
			sub.gets("n1", "one", "two")
		}
		pub.publishes("a", 2, "three", "n1")
		for _, sub := range subs {
			sub.gets("n1", "one", "two", "three")
		}
	})
}

// TestRecoverTakesTheNewest: a recovery without the other disks was interrupted. When it runs again with them, what they
// know more of still counts, although the first run has written entries of a higher term.
func TestRecoverTakesTheNewest(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, sub := missedByN3(t)
		n3 := c.path("n3")
		for range 10 { // each raises the term
			first, err := Recover(n3, nil)
			c.must(err)
			dir, err := storage.Open(n3, storage.Options{NodeID: "n3"})
			c.must(err)
			c.must(errors.Join(dir.BeginRecovery(first.ClusterID, 1), dir.Close())) // as if it had not ended
		}
		r, err := Recover(n3, nil, c.path("n2"))
		c.must(err)
		if r.Copied["shard-1"] != "n2" {
			t.Errorf("copied %v", r.Copied)
		}
		c.start("n3")
		sub.gets("n3", "while n3 was away")
	})
}

// TestRecoverRefusesOtherDisks that cannot help.
func TestRecoverRefusesOtherDisks(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, stranger := newCluster(t, 2, 1), newCluster(t, 1, 1)
		own := c.path("n1")
		c.kill("n1")
		unborn := t.TempDir()
		dir, err := storage.Open(unborn, storage.Options{NodeID: "n3"})
		c.must(err)
		c.must(dir.Close())
		for path, want := range map[string]string{
			t.TempDir():                  "no data of a node",
			unborn:                       "never part of a cluster",
			own:                          "this is the disk that is recovered",
			c.path("n2"):                 "in use",
			filepath.Join(c.dir, "none"): "no such file",
			stranger.path("n1"):          "belongs to cluster",
		} {
			if _, err := Recover(own, nil, path); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", path, err, want)
			}
		}
		c.start("n1")
		c.ready()
	})
}

// TestRecoverWithNewDisk: two of three disks are lost, and their nodes have started with empty ones before all
// are stopped. The recovery takes such a disk, and fills it from the one that is left. The process that starts on
// it is not the one that ran on the lost disk, so the shards must not take what it says for repeats.
func TestRecoverWithNewDisk(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		for range 2 { // so that the lost disk has seen more processes than the new one
			c.kill("n1")
			c.start("n1")
			c.ready()
		}
		sub, pub := newDevice(c, "sub"), newDevice(c, "pub")
		sub.subscribes("a", 2, "n1")
		sub.hangUp()
		var want []string
		publish := func(what string, count int) {
			for i := range count {
				want = append(want, fmt.Sprint(what, i))
				pub.publishes("a", 2, want[len(want)-1], "n1")
			}
			pub.hangUp()
		}
		publish("before ", 100)
		c.settled()
		n1, n2 := c.path("n1"), c.path("n2")
		lost, err := storage.ReadIdentity(n1)
		c.must(err)
		c.kill("n1")
		c.kill("n2")
		c.must(errors.Join(os.RemoveAll(n1), os.RemoveAll(n2)))
		c.start("n1")
		eventually(t, "n1 knows its cluster", func() error {
			id, err := storage.ReadIdentity(n1)
			if err == nil && id.ClusterID == "" {
				err = errors.New("not yet")
			}
			return err
		})
		c.kill("n1")
		c.kill("n3")
		r, err := Recover(n1, nil, c.path("n3"))
		if err != nil || len(r.Lost) != 0 || r.Copied["directory"] != "n3" {
			t.Fatalf("recovered %+v: %v", r, err)
		}
		eventually(t, "n1 is ready", c.start("n1").Ready)
		if id, err := storage.ReadIdentity(n1); err != nil || id.Boot <= lost.Boot {
			t.Errorf("the process has boot %d, the lost disk had %d: %v", id.Boot, lost.Boot, err)
		}
		publish("after ", 3)
		sub.gets("n1", want...)
	})
}

// missedByN3 returns a cluster whose nodes are dead, and a device for which a message came while n3 was away.
func missedByN3(t *testing.T) (*testCluster, *device) {
	c := newCluster(t, 3, 1)
	sub, pub := newDevice(c, "sub"), newDevice(c, "pub")
	sub.subscribes("a", 2, "n1")
	sub.hangUp()
	c.settled()
	c.kill("n3")
	pub.publishes("a", 2, "while n3 was away", "n1", "n2")
	pub.hangUp()
	c.kill("n1")
	c.kill("n2")
	return c, sub
}
