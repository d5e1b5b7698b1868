package control

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// pass lets time pass for the nodes that are down.
func (x *rig) pass(d time.Duration) {
	var nodes []directory.Node
	x.g.Read(func(m *routing.Machine) { nodes = m.Nodes() })
	x.control.absences.count(nodes, 0)
	x.control.absences.count(nodes, d)
}

// settle does all moves, which must not have to wait, and checks what was done.
func (x *rig) settle(steps, homes string) {
	x.t.Helper()
	if waits := x.finish(); waits != "" {
		x.t.Errorf("waits for %q", waits)
	}
	x.expect(steps, homes)
}

// TestRepair: the replica of a node is made again when the node has been down for ten minutes on end. Each round
// is made by a new leader.
//
//test:short
func TestRepair(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d")
		x.place("c b d")
		x.die("b")
		x.pass(9 * time.Minute)
		x.settle("", "c/d b/d d/d")
		x.revive("b") // between two counts
		x.die("b")
		x.pass(9 * time.Minute)
		x.settle("", "c/d b/d d/d")
		x.pass(time.Minute)
		x.control.c.RepairAfter = -1
		x.settle("", "c/d b/d d/d")
		x.control.c.RepairAfter = 0
		x.settle("place, add a/d, remove b/d, vote a/d, place", "c/d a/d d/d")
		if x.wish("b") != "" {
			t.Errorf("b is %q, and should stay a member", x.wish("b"))
		}
		x.revive("b")
		x.die("c")
		x.pass(time.Hour)
		x.settle("place, add b/d, remove c/d, vote b/d, place", "b/d a/d d/d")
	})
}

// TestRepairNeedsRoom: a node without disk space gets no replica, and the operator is told.
func TestRepairNeedsRoom(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d", "e")
		x.place("c b d")
		room := map[string]uint64{"a": 5 << 20, "e": 0}
		x.control.c.Survey = func(context.Context) Survey { return Survey{Room: room, Size: map[uint32]uint64{1: 7 << 20}} }
		x.die("b")
		x.pass(time.Hour)
		if waits := x.finish(); !strings.HasSuffix(waits, "it needs 8 MiB of disk space beyond the reserve of min-free-bytes") {
			t.Errorf("waits for %q", waits)
		}
		x.expect("", "c/d b/d d/d")

		room["a"] = 1 << 30 // and it fills up during the copy
		x.next()
		x.next()
		room["a"], room["e"] = 0, 1<<30
		x.heard = []gossip.Member{{Meta: gossip.Meta{Node: "a", Low: true}}}
		x.settle("place, add a/d, remove a/d, place, place, add e/d, remove b/d, vote e/d, place", "c/d e/d d/d")
	})
}

// TestSetReplicas: a shard grows to five replicas and shrinks to three, also while two of them are down.
func TestSetReplicas(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d", "e")
		x.place("c b d")
		set := func(replicas uint32) {
			t.Helper()
			if _, err := x.control.SetReplicas(t.Context(), replicas); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := x.control.SetReplicas(t.Context(), 4); err == nil || err.Error() != "set replicas: a shard has 3 or 5 replicas, not 4" {
			t.Errorf("four replicas: %v", err)
		}
		set(5)
		if waits := x.finish(); waits != "" || len(x.placed().Replicas) != 5 || strings.Count(x.taken(), "vote") != 2 {
			t.Fatalf("the shard is on %v, and waits for %q", x.placed(), waits)
		}
		x.set("e", true, false)
		if _, err := x.control.Operate(t.Context(), "remove", "e", false); err == nil || !strings.Contains(err.Error(), "each shard would have 4 replicas") {
			t.Errorf("remove one of five: %v", err)
		}

		// Two others die when e is about to leave: the quorum needs it now, and they leave instead.
		x.place("c b d a e")
		set(3)
		x.next()
		if p := x.placed(); p.Leaving != "e/d" {
			t.Fatalf("the drained node should leave first: %+v", p)
		}
		x.die("b")
		x.die("d")
		x.settle("place, place, place, remove b/d, place, place, remove d/d, place", "c/d a/d e/d")
	})
}

// TestCountAbsences: a node counts only while it has a lease, and after its start goes on from what the
// others have counted for the same process.
func TestCountAbsences(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c")
		x.die("b")
		x.die("c")
		x.control.c.Survey = func(context.Context) Survey {
			return Survey{Down: map[lease.Member]time.Duration{{Node: "b", Boot: 1}: time.Hour, {Node: "c", Boot: 0}: time.Hour}}
		}
		down := func(name string) time.Duration {
			n, _ := x.node(name)
			return x.control.DownFor(n)
		}
		once, cancel := context.WithCancel(t.Context())
		cancel()
		if x.control.CountAbsences(once); down("b") != 0 {
			t.Errorf("without a lease it has counted %v", down("b"))
		}
		x.HoldLease()
		counting := task.NewSet(t.Context())
		t.Cleanup(counting.Wait)
		counting.Run(x.control.CountAbsences)
		clustertest.Eventually(t, "it goes on from an hour", func() bool { return down("b") > time.Hour })
		if d := down("c"); d == 0 || d >= time.Hour {
			t.Errorf("c has been down for %v", d)
		}
	})
}
