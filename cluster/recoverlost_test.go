package cluster

import (
	"slices"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// TestRecoverAgainTellsWhatIsLost: a recovery is interrupted at its end, and runs again. A shard that the disk
// never had is still lost, although the first run has made a log for it.
func TestRecoverAgainTellsWhatIsLost(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 1, 2)
		c.kill("n1")
		path := c.path("n1")
		edit := func(f func(*storage.Dir, *storage.Log) error) {
			t.Helper()
			dir, err := storage.Open(path, storage.Options{NodeID: "n1"})
			c.must(err)
			defer dir.Close()
			logs, err := dir.OpenLog(storage.LogOptions{})
			c.must(err)
			defer logs.Close()
			c.must(f(dir, logs))
		}
		edit(func(dir *storage.Dir, logs *storage.Log) error {
			if err := logs.Group(2).Empty(); err != nil {
				return err
			}
			return dir.RemoveState(2)
		})
		first, err := Recover(path, nil)
		c.must(err)
		edit(func(dir *storage.Dir, _ *storage.Log) error { return dir.BeginRecovery(first.ClusterID, 2) })
		again, err := Recover(path, nil)
		c.must(err)
		if len(first.Lost) != 1 || !slices.Equal(again.Lost, first.Lost) || again.ClusterID != first.ClusterID || again.Former != first.Former {
			t.Errorf("first %+v, again %+v", first, again)
		}
		n := c.start("n1")
		eventually(t, "n1 is ready", n.Ready)
	})
}
