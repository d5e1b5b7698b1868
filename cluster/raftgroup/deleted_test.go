package raftgroup

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/storage"
)

// Two founders of a group have deleted their replicas, because the shard has moved, and stop before the
// directory's next checkpoint. When they start, their copy of the directory still names them as founders.
// They must not elect a leader of an empty group: the real one is elsewhere.
func TestDeletedReplicasElectNobody(t *testing.T) {
	g := newGroup(t, "a", "b")
	g.commit(1)
	g.expect(1)
	for _, name := range g.names {
		g.stop(name)
		g.deleteReplica(name, 0)
	}
	g.startAll()
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for name, s := range g.servers {
			if s.Leads() {
				t.Fatalf("%s leads an empty group", name)
			}
		}
	}
}

// Node c stays away while its group goes on, and b deletes its replica after a move. Both start, and b opens an
// empty replica: the shard is to come back, or its copy of the directory is old. With the vote of b, c would
// lead by a configuration that is long gone, and overwrite what the others have committed.
// The same holds if b has got its first entries again.
func TestDeletedReplicaElectsNoStaleOne(t *testing.T) {
	t.Run("empty", func(t *testing.T) { electNoStaleOne(t, 0) })
	t.Run("partly caught up", func(t *testing.T) { electNoStaleOne(t, 2) })
}

func electNoStaleOne(t *testing.T, regained int) {
	g := newGroup(t, "a", "b", "c")
	g.commit(1)
	g.expect(1)
	g.stop("c")
	g.commit(2)
	g.stop("a")
	g.stop("b")
	g.deleteReplica("b", regained)
	g.election = 2 * time.Second // the last election has to begin by itself
	b, c := g.start("b"), g.start("c")
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if b.Leads() || c.Leads() {
			t.Fatal("the group has a leader that lacks a committed entry")
		}
	}
	g.start("a")
	g.expect(1, 2)
	g.stop("a") // b has entries again, and votes
	g.leader()
	g.expect(1, 2)
}

// deleteReplica deletes the replica of a stopped server, as shards.dropShard does it. Then it stores
// so many of its first entries again.
func (g *group) deleteReplica(name string, regained int) {
	t := g.t
	dir, err := storage.Open(filepath.Join(g.dir, name), storage.Options{NodeID: name})
	if err != nil {
		t.Fatal(err)
	}
	logs, err := dir.OpenLog(storage.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	first := make([]*raft.Log, regained)
	for i := range first {
		first[i] = new(raft.Log)
		if err := logs.Group(1).GetLog(uint64(i+1), first[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := DeleteLog(logs.Group(1)); err != nil {
		t.Fatal(err)
	}
	if err := logs.Group(1).StoreLogs(first); err != nil {
		t.Fatal(err)
	}
	if err := dir.RemoveState(1); err != nil {
		t.Fatal(err)
	}
	if err := dir.Close(); err != nil {
		t.Fatal(err)
	}
}
