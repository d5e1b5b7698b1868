package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// edit changes the disk of a stopped node.
func edit(t *testing.T, path string, f func(*storage.Dir, *storage.Log) error) {
	t.Helper()
	id, err := storage.ReadIdentity(path)
	if err != nil {
		t.Fatal(err)
	}
	d, err := openStoppedDisk(path, id.NodeID, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	if err := f(d.dir, d.logs); err != nil {
		t.Fatal(err)
	}
}

// TestRecoverAfterEachStep: the power fails at any moment of a recovery that takes a shard from another disk. Whatever disks
// the next run has, it keeps at least what they knew before.
func TestRecoverAfterEachStep(t *testing.T) {
	skipIfShort(t)
	for _, removed := range []bool{false, true} {
		runCase(t, fmt.Sprint("removed ", removed), func(t *testing.T) {
			c := newCluster(t, 3, 1)
			sub, pub := newDevice(c, "sub"), newDevice(c, "pub")
			sub.subscribes("a", 2, "n1")
			sub.hangUp()
			pub.publishes("a", 2, "for all", "n1", "n2")
			c.settled()
			c.kill("n3")
			pub.publishes("a", 2, "while n3 was away", "n1", "n2")
			pub.hangUp()
			c.must(c.node("n2").replicas.Get(1).Checkpoints.Write())
			c.kill("n1")
			c.kill("n2")
			n2, n3 := c.path("n2"), c.path("n3")
			if removed {
				edit(t, n3, func(dir *storage.Dir, logs *storage.Log) error {
					return errors.Join(logs.Group(1).Empty(), dir.RemoveState(1))
				})
			}
			known := func(path string) (p position) {
				t.Helper()
				r, err := openRecovery(path, nil)
				c.must(err)
				defer r.close()
				_, p, err = r.ends(1)
				c.must(err)
				return p
			}
			own, best := known(n3), known(n2)
			if own.index >= best.index {
				t.Fatalf("n3 is not older: %v, %v", own, best)
			}
			var steps []string
			var copying sync.Mutex // the log also flushes in the background
			id, err := storage.ReadIdentity(n3)
			c.must(err)
			dir, err := storage.Open(n3, storage.Options{NodeID: "n3", BeforeSync: func(string) {
				copying.Lock()
				defer copying.Unlock()
				step := filepath.Join(c.dir, fmt.Sprint("step", len(steps)))
				if err := os.CopyFS(step, os.DirFS(n3)); err != nil {
					t.Error(err)
				}
				steps = append(steps, step)
			}})
			c.must(err)
			logs, err := dir.OpenLog(storage.LogOptions{})
			c.must(err)
			r := &recovery{log: slog.New(slog.DiscardHandler), stoppedDisk: stoppedDisk{dir, logs}, out: Recovered{Node: id.NodeID, Disk: id.DiskID, Former: id.ClusterID, ClusterID: "new"}}
			c.must(r.add(n2, nil))
			untouched, err := os.Stat(n2)
			c.must(err)
			c.must(r.run())
			if now, err := os.Stat(n2); err != nil || !now.ModTime().Equal(untouched.ModTime()) {
				t.Errorf("files were made or removed on the other disk (%v), which may be full", err)
			}
			r.close()
			t.Logf("%d steps", len(steps))
			for i, step := range steps {
				again := filepath.Join(c.dir, fmt.Sprint("again", i))
				c.must(os.CopyFS(again, os.DirFS(step)))
				if _, err := Recover(step, nil); err != nil {
					t.Errorf("step %d, alone: %v", i, err)
				} else if p := known(step); p.term < own.term || p.term == own.term && p.index < own.index {
					t.Errorf("step %d, alone: knows %v, before %v", i, p, own)
				}
				if id, err := storage.ReadIdentity(again); err != nil || id.ClusterID == "new" && !id.Recovering {
					continue // the recovery has ended
				}
				if _, err := Recover(again, nil, n2); err != nil {
					t.Errorf("step %d, with n2: %v", i, err)
				} else if p := known(again); p != best {
					t.Errorf("step %d, with n2: knows %v, want %v", i, p, best)
				}
				_ = os.RemoveAll(again)
				_ = os.RemoveAll(step)
			}
		})
	}
}

// TestRecoverFromHalfRecovered: the recovery of one disk was interrupted, because the disk is too small. That of another disk
// takes what the first one knows.
func TestRecoverFromHalfRecovered(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c, sub := missedByN3(t)
		halfRecover(t, c.path("n1"))
		r, err := Recover(c.path("n3"), nil, c.path("n1"))
		c.must(err)
		if r.Copied["shard-1"] != "n1" {
			t.Errorf("copied %v", r.Copied)
		}
		c.start("n3")
		sub.gets("n3", "while n3 was away")
	})
}

// TestRecoverAgainWithMoreDisks: a recovery was interrupted that lacked a shard, which was added later. The next run has the
// shard, and the directory knows where its log begins.
func TestRecoverAgainWithMoreDisks(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.addShards(2)()
		c.settled()
		before := func(n *testNode) (index uint64) {
			n.view.Read(func(d *routing.Machine) { index = d.Placed(2).Before })
			return index
		}
		want := before(c.node("n1"))
		c.kill(c.names...)
		n1 := c.path("n1")
		edit(t, n1, func(dir *storage.Dir, logs *storage.Log) error {
			return errors.Join(logs.Group(2).Empty(), dir.RemoveState(2))
		})
		first, err := Recover(n1, nil)
		c.must(err)
		edit(t, n1, func(dir *storage.Dir, _ *storage.Log) error { return dir.BeginRecovery(first.ClusterID, 2) }) // as if it had not ended
		again, err := Recover(n1, nil, c.path("n2"))
		c.must(err)
		if len(first.Lost) != 1 || len(again.Lost) != 0 {
			t.Errorf("first %+v, again %+v", first, again)
		}
		n := c.start("n1")
		eventually(t, "n1 is ready", n.Ready)
		if got := before(n); got != want || want == 0 {
			t.Errorf("the log of shard 2 begins after %d, the directory says %d", want, got)
		}
	})
}

// TestRecoverWithOlderDirectory: the only copy of the directory that is left does not know of a shard that was added later.
// The shard keeps its sessions all the same, and more shards can be added.
func TestRecoverWithOlderDirectory(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.settled()
		c.kill("n1")
		c.addShards(2)()
		sub := newDevice(c, c.clientIn(2, "sub"))
		sub.subscribes("a", 2, "n2") // shard 2 has sent to the directory
		sub.hangUp()
		c.settled()
		c.kill("n2")
		c.kill("n3")
		n2 := c.path("n2")
		edit(t, n2, func(dir *storage.Dir, logs *storage.Log) error { // as if the cluster had more nodes than the directory
			return errors.Join(logs.Group(0).Empty(), dir.RemoveState(0))
		})
		r, err := Recover(n2, nil, c.path("n1"))
		c.must(err)
		if !slices.Equal(r.Kept, []string{"shard-1", "shard-2"}) || len(r.Lost)+len(r.Incomplete) > 0 {
			t.Errorf("recovered %+v", r)
		}
		n := c.start("n2")
		eventually(t, "n2 is ready", n.Ready)
		c.addShards(3)()
		late, pub := newDevice(c, c.clientIn(3, "late")), newDevice(c, c.clientIn(1, "pub"))
		late.subscribes("a", 2, "n2")
		pub.publishes("a", 2, "one", "n2")
		late.gets("n2", "one")
		sub.gets("n2", "one")
	})
}
