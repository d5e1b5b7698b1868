package raftgroup

import (
	"bytes"
	"math"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	"github.com/shoalmq/shoal/storage"
)

// Two founders of a group have deleted their replicas, because the shard has moved, and stop before the
// directory's next checkpoint. When they start, their copy of the directory still names them as founders.
// They must not elect a leader of an empty group: the real one is elsewhere.
func TestDeletedReplicasElectNobody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a", "b")
		g.commit(1)
		g.expect(1)
		for _, name := range g.names {
			g.stop(name)
			g.deleteReplica(name, 0)
		}
		g.startAll()
		staysFollower(t, g.servers["a"], g.servers["b"])
	})
}

// Node c stays away while its group goes on, and b deletes its replica after a move. Both start, and b opens an
// empty replica: the shard is to come back, or its copy of the directory is old. With the vote of b, c would
// lead by a configuration that is long gone, and overwrite what the others have committed.
// The same holds if b has got its first entries again. With as many as c, it would get the vote of c.
func TestDeletedReplicaElectsNoStaleOne(t *testing.T) {
	for name, regained := range map[string]int{"empty": 0, "partly caught up": 2, "as far as the stale one": math.MaxInt} {
		t.Run(name, func(t *testing.T) { worldtest.Run(t, func(t *testing.T) { electNoStaleOne(t, regained) }) })
	}
}

func electNoStaleOne(t *testing.T, regained int) {
	g := newGroup(t, "a", "b", "c")
	g.commit(1)
	g.expect(1)
	regained = min(regained, int(g.servers["c"].instance.Load().LastIndex()))
	g.stop("c")
	g.commit(2)
	g.stop("a")
	g.stop("b")
	g.deleteReplica("b", regained)
	b, c := g.start("b"), g.start("c")
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	if err := c.mux.Group(1).TimeoutNow("", "b/d", now, &raft.TimeoutNowResponse{}); err == nil {
		t.Error("b starts an election when it is asked to")
	}
	staysFollower(t, b, c)
	g.start("a")
	g.expect(1, 2)
	g.stop("c")
	g.commit(3) // b has entries again, and votes
	g.expect(1, 2, 3)
	g.stop("a")
	g.start("c")
	if g.leader() != b {
		t.Error("c leads, although it lacks a committed entry")
	}
	g.expect(1, 2, 3)
}

// A group has begun with one server. When its shard comes back to that server, the new replica first gets the
// configuration in which it was the only voter. It must not lead a second, older group.
func TestDeletedReplicaDoesNotElectItself(t *testing.T) {
	for name, isRecorded := range map[string]bool{"deleted by this release": true, "by an earlier one": false} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				g := newGroup(t, "a")
				g.commit(1)
				var first raft.Log
				g.must(g.servers["a"].logs.Group(1).GetLog(1, &first))
				g.stop("a")
				g.deleteReplica("a", 0)
				if !isRecorded {
					g.changeLog("a", func(log *storage.GroupLog) { g.must(log.Set(keyDeletedEnd, nil)) })
				}
				g.start("a")
				g.stop("a")
				g.changeLog("a", func(log *storage.GroupLog) { g.must(log.StoreLog(&first)) })
				staysFollower(t, g.start("a"))
			})
		})
	}
}

// An earlier release has left only the term in which the deleted replica led alone. The new one gets a checkpoint of
// that term.
func TestCheckpointOfDeletedReplicaElectsNobody(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		g.commit(1)
		a := g.leader()
		g.must(a.Checkpoints.Write())
		g.must(a.logs.Group(1).Set(keyDeletedEnd, logEnd(a.instance.Load().CurrentTerm(), 1)))
		g.stop("a")
		staysFollower(t, g.start("a"))
	})
}

func staysFollower(t *testing.T, servers ...*server) {
	t.Helper()
	for end := time.Now().Add(10 * lease.Normal.Election); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if slices.ContainsFunc(servers, (*server).Leads) {
			t.Fatal("a server leads, although it may lack committed entries")
		}
	}
}

// After an install the log is empty, and the state has all that the replica has acknowledged.
func TestDeletedEndAfterInstall(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		g := newGroup(t, "a")
		g.stop("a")
		g.changeLog("a", func(log *storage.GroupLog) {
			g.must(storage.CheckStart(log, storage.Marker{Index: 100, Term: 7}, true))
			g.must(DeleteLog(log))
			if end, err := log.Get(keyDeletedEnd); err != nil || !bytes.Equal(end, logEnd(7, 100)) {
				t.Errorf("recorded is %x, %v", end, err)
			}
		})
	})
}

func (g *group) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// deleteReplica deletes the replica of a stopped server, as shards.dropShard does it. Then it stores
// so many of its first entries again.
func (g *group) deleteReplica(name string, regained int) {
	g.changeLog(name, func(log *storage.GroupLog) {
		first := make([]*raft.Log, regained)
		for i := range first {
			first[i] = new(raft.Log)
			g.must(log.GetLog(uint64(i+1), first[i]))
		}
		g.must(DeleteLog(log))
		g.must(log.StoreLogs(first))
	})
}

// changeLog changes the log of a stopped server, and removes its state.
func (g *group) changeLog(name string, change func(*storage.GroupLog)) {
	dir, err := storage.Open(filepath.Join(g.dir, name), storage.Options{NodeID: name})
	g.must(err)
	logs, err := dir.OpenLog(storage.LogOptions{})
	g.must(err)
	change(logs.Group(1))
	g.must(dir.RemoveState(1))
	g.must(dir.Close())
}
