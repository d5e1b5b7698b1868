package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
	"github.com/shoalmq/shoal/storage"
)

// copyDisk copies the data directory of a node that runs, as a snapshot of the volume does.
func (c *testCluster) copyDisk(name string) (copied string) {
	c.t.Helper()
	time.Sleep(time.Nanosecond) // all other goroutines wait then, so the files do not change
	copied = c.t.TempDir()
	c.must(os.CopyFS(copied, os.DirFS(c.path(name))))
	return copied
}

// putBack replaces the data directory of a node that does not run.
func (c *testCluster) putBack(name, copied string) {
	c.t.Helper()
	dir := c.path(name)
	if err := os.RemoveAll(dir); err != nil {
		c.t.Fatal(err)
	}
	if err := os.CopyFS(dir, os.DirFS(copied)); err != nil {
		c.t.Fatal(err)
	}
}

// startAgain opens a node with a bad disk, again and again as whoever looks after
// processes does, until the others can do without the disk.
func (c *testCluster) startAgain(name string) {
	c.t.Helper()
	eventually(c.t, name+" opens", func() error {
		_, err := c.open(name)
		var bad *storage.BadDiskError
		if err != nil && !errors.As(err, &bad) {
			c.t.Fatal(err)
		}
		return err
	})
}

// refused waits until a node finds that its disk was rolled back.
func (c *testCluster) refused(name string) {
	c.t.Helper()
	eventually(c.t, name+" is told", func() error {
		if err := c.node(name).Live(); err == nil || !strings.Contains(err.Error(), "rolled back") {
			return errors.Join(errors.New("it lives"), err)
		}
		return nil
	})
}

// givesUpDisk starts a node on its disk old, which was rolled back, and waits until it has a new one.
func (c *testCluster) givesUpDisk(name, old string) {
	c.t.Helper()
	c.start(name)
	c.refused(name)
	c.kill(name)
	c.startAgain(name)
	c.replaced(name, old)
}

// shardOn is a shard that a node has a replica of.
func (c *testCluster) shardOn(name string) (id uint32) {
	c.t.Helper()
	eventually(c.t, name+" has a replica of a shard", func() error {
		for id = 1; id <= uint32(c.parts); id++ {
			if c.node(name).replicas.Get(id) != nil {
				return nil
			}
		}
		return errors.New("none")
	})
	return id
}

// TestPutBackOfLatestBoot: a disk is copied while the node runs its
// latest boot, messages are acknowledged, the node dies and gets the copy. It is
// refused, comes back as a new server, and nothing is lost.
func TestPutBackOfLatestBoot(t *testing.T) {
	skipIfShort(t)
	for _, size := range []int{3, 5} {
		runCase(t, fmt.Sprint(size), func(t *testing.T) {
			c := newCluster(t, size, 2)
			// Of five nodes not every one has a replica of each shard.
			sub, pub := newDevice(c, c.clientIn(c.shardOn("n3"), "sub")), newDevice(c, "pub")
			sub.subscribes("a/#", 1, "n1", "n2")
			pub.publishes("a/0", 1, "before", "n2", "n1")
			copied, old := c.copyDisk("n3"), c.node("n3").disk
			want := []string{"before"}
			for i := range 1000 {
				want = append(want, fmt.Sprint(i))
				pub.publishes("a/1", 1, want[i+1], "n2", "n1")
			}
			c.settled() // a replica that lags has not had them, so its disk loses nothing
			c.kill("n3")
			c.putBack("n3", copied)
			c.givesUpDisk("n3", old)
			sub.gets("n1", want...)
		})
	}
}

// TestPutBackTakesABootTwice: the node was started once more after the copy, so
// that the process on the copy takes the very boot that was announced already. That process is refused, and is
// not mistaken for the one before it.
func TestPutBackTakesABootTwice(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		copied, old := c.copyDisk("n3"), c.node("n3").disk
		c.kill("n3")
		c.start("n3")
		eventually(t, "n3 is ready", c.node("n3").Ready)
		c.kill("n3")
		c.putBack("n3", copied)
		c.givesUpDisk("n3", old)
	})
}

// TestReplicaComesBack: a replica that was thrown away and is placed on the same
// disk again has less than others knew the disk to have, in good order.
func TestReplicaComesBack(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.grow("n4")
		c.ready()
		pub := newDevice(c, "pub")
		disks := map[string]string{}
		for _, n := range c.up() {
			disks[n.config.NodeID] = n.disk
		}
		for round := range 2 {
			for i := range 100 {
				pub.publishes("a", 1, fmt.Sprint(round, i), "n1", "n2")
			}
			c.operate("drain", "n3", false)
			c.placed(3, 3, "n1", "n2", "n4")
			eventually(t, "its replicas are thrown away", func() error {
				if have := c.node("n3").dir.Groups(); len(have) > 1 {
					return fmt.Errorf("it has %v", have)
				}
				return nil
			})
			c.operate("undrain", "n3", false)
			c.operate("drain", "n4", false)
			c.placed(3, 3, "n1", "n2", "n3")
			c.operate("undrain", "n4", false)
		}
		for _, name := range []string{"n3", "n1"} { // restarted, it still has all that it had
			c.kill(name)
			c.start(name)
			c.ready()
		}
		for _, n := range c.up() {
			if n.disk != disks[n.config.NodeID] {
				t.Errorf("%s has disk %s in place of %s", n.config.NodeID, n.disk, disks[n.config.NodeID])
			}
		}
	})
}

// TestAllRestartTogether: what nobody remembers locks nobody out: all disks, the
// one that was put back too, start again.
func TestAllRestartTogether(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		pub := newDevice(c, "pub")
		pub.publishes("a", 1, "before", "n1")
		copied := c.copyDisk("n3")
		for i := range 100 {
			pub.publishes("a", 1, fmt.Sprint(i), "n1", "n2")
		}
		disk := c.node("n3").disk
		c.kill(c.names...)
		c.putBack("n3", copied)
		for _, name := range c.names {
			c.start(name)
		}
		c.ready()
		if now := c.node("n3").disk; now != disk {
			t.Errorf("n3 has disk %s in place of %s", now, disk)
		}
	})
}

// TestUncommittedTailMayBeLost: a disk that has lost entries that were never
// committed is as good as before.
func TestUncommittedTailMayBeLost(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		ends := func(n *testNode) (ends []uint64) {
			for _, g := range n.replicas.All() {
				ends = append(ends, n.logEnd(g.ID()))
			}
			return ends
		}
		c.settled()
		name := c.leader(1)
		n, copied := c.node(name), c.copyDisk(name)
		before := ends(n)
		c.net.isolate(name)
		g := n.replicas.Get(1)
		committed := g.Applied()
		for range 10 {
			g.Propose(t.Context(), &shoalpb.Proposal{Tick: &shoalpb.Tick{}}, func(raftgroup.Result, error) {})
		}
		eventually(t, "it has stepped down", func() error {
			if g.Leads() {
				return errors.New("it leads")
			}
			return nil
		})
		if after := ends(n); g.Applied() != committed || before[1] < committed || after[1] <= before[1] {
			t.Fatalf("the disk ended at %v, then at %v, %d are committed", before, after, committed)
		}
		disk := n.disk
		c.forget(name)
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
		c.putBack(name, copied)
		c.net.heal()
		c.start(name)
		c.ready()
		if now := c.node(name).disk; now != disk {
			t.Errorf("%s has disk %s in place of %s", name, now, disk)
		}
	})
}
