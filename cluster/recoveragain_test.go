package cluster

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// halfRecover recovers a disk, and is interrupted after it has written to the directory's log.
func halfRecover(t *testing.T, path string) {
	t.Helper()
	id, err := storage.ReadIdentity(path)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := storage.Open(path, storage.Options{NodeID: id.NodeID, OpenFile: func(name string, flag int, perm os.FileMode) (*os.File, error) {
		if filepath.Base(name) == "state-1.db" {
			if now, _ := storage.ReadIdentity(path); now.Recovering { // to extend it
				return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
			}
		}
		return os.OpenFile(name, flag, perm)
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	logs, err := dir.OpenLog(storage.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close()
	before, _ := logs.Group(0).LastIndex()
	r := &recovery{log: slog.New(slog.DiscardHandler), stoppedDisk: stoppedDisk{dir, logs}, out: Recovered{Node: id.NodeID, Disk: id.DiskID, Former: id.ClusterID, ClusterID: "half"}}
	if err := r.run(); !errors.Is(err, syscall.EMFILE) {
		t.Fatalf("the recovery was not interrupted: %v", err)
	}
	if last, _ := logs.Group(0).LastIndex(); last != before+2 {
		t.Fatalf("the directory's log ends at %d, before at %d", last, before)
	}
}

// TestHalfRecovered: somebody interrupts a recovery, because the other nodes are back after all, or the
// power fails. The disk must not meet them again: its log would tell them that they were removed.
func TestHalfRecovered(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.kill(c.names...)
		path := c.path("n3")
		halfRecover(t, path)
		c.start("n1")
		c.start("n2")
		if _, err := c.open("n3"); !errors.Is(err, errHalfRecovered) {
			t.Errorf("n3 starts: %v", err)
			c.kill("n3")
		}
		c.must(os.RemoveAll(path))
		c.start("n3")
		c.ready()
	})
}

// TestRecoverAfterInterruption: a recovery that was interrupted can run again.
func TestRecoverAfterInterruption(t *testing.T) {
	skipIfShort(t)
	worldtest.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		former := c.node("n3").lifecycle.clusterID()
		c.kill(c.names...)
		path := c.path("n3")
		halfRecover(t, path)
		r, err := Recover(path, nil)
		if err != nil || r.Former != former || len(r.Kept) != 1 {
			t.Fatalf("recovered %+v: %v", r, err)
		}
		n3 := c.start("n3")
		eventually(t, "n3 is ready", n3.Ready)
	})
}
