package control

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// next does one round, as a leader that was just elected: it knows only the directory and the
// groups.
func (x *rig) next() (busy bool, waitsFor string) {
	x.t.Helper()
	busy, err := newReconciler(x.control, x.g).round(x.t.Context())
	if err != nil {
		waitsFor = err.Error()
	}
	return busy, waitsFor
}

// finish does rounds until there is nothing left to do, or something to wait for.
func (x *rig) finish() (waitsFor string) {
	x.t.Helper()
	for range 50 {
		if busy, waitsFor := x.next(); !busy || waitsFor != "" {
			return waitsFor
		}
	}
	x.t.Fatalf("the moves do not come to an end: %s", x.taken())
	return ""
}

// expect checks what was done since the last call, and where the shard is now.
func (x *rig) expect(steps, homes string) {
	x.t.Helper()
	if got := x.taken(); got != steps {
		x.t.Errorf("steps: %s\nwant:  %s", got, steps)
	}
	if p := x.placed(); strings.Join(p.Replicas, " ") != homes || p.Moving() {
		x.t.Errorf("the shard is on %+v, want %s", p, homes)
	}
}

// TestMoves: of four nodes, c, b and d have the shard. Something happens, and the directory's
// leader moves what has to move, and nothing else.
func TestMoves(t *testing.T) {
	const replaced = "place, add a/d, vote a/d, remove b/d, place"
	for _, tc := range []struct {
		name         string
		change       func(x *rig)
		steps, homes string
		waits        string
	}{
		{name: "all is well", change: func(*rig) {}, homes: "c/d b/d d/d"},
		{name: "a node is drained", change: func(x *rig) { x.set("b", true, false) }, steps: replaced, homes: "c/d a/d d/d"},
		{name: "a node is removed", change: func(x *rig) { x.set("b", true, true) }, steps: replaced, homes: "c/d a/d d/d"},
		{name: "a node is down, and may come back", change: func(x *rig) { x.die("b") }, homes: "c/d b/d d/d"},
		{name: "a node is down, and an operator removes it", change: func(x *rig) {
			x.die("b")
			x.set("b", true, true)
		}, steps: "place, add a/d, remove b/d, vote a/d, place", homes: "c/d a/d d/d"},
		{name: "a node comes back with an empty disk", change: func(x *rig) {
			x.die("b")
			x.Up("b", "new", 2)
		}, steps: "place, add b/new, remove b/d, vote b/new, place", homes: "c/d b/new d/d"},
		{name: "nobody can take the replica of a drained node", change: func(x *rig) {
			x.set("a", true, false)
			x.set("b", true, false)
		}, homes: "c/d b/d d/d"},
		{name: "nobody can take the replica of the preferred leader", change: func(x *rig) {
			x.set("a", true, false)
			x.set("c", true, false)
		}, steps: "place", homes: "b/d c/d d/d"},
		{name: "another replica is down", change: func(x *rig) {
			x.die("d")
			x.set("b", true, false)
		}, steps: replaced, homes: "c/d a/d d/d"},
		{name: "both other replicas are down", change: func(x *rig) {
			x.die("c")
			x.die("d")
			x.set("b", true, false)
		}, homes: "c/d b/d d/d", waits: "shard-1, moving from b to a: it has no quorum: its replicas on c and d are down or behind"},
		{name: "a node that is down is removed, and nobody can take its replica", change: func(x *rig) {
			x.die("a")
			x.die("b")
			x.set("b", true, true)
		}, steps: "place, remove b/d, place", homes: "c/d d/d"},
		{name: "two of four nodes leave", change: func(x *rig) {
			x.set("a", true, true)
			x.set("b", true, true)
		}, steps: "place, remove b/d, place", homes: "c/d d/d"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newRig(t, false, "a", "b", "c", "d")
				x.place("c b d")
				tc.change(x)
				if waits := x.finish(); waits != tc.waits {
					t.Errorf("waits for %q, want %q", waits, tc.waits)
				}
				x.expect(tc.steps, tc.homes)
			})
		})
	}
}

// TestInterruptedMoves: b is drained, and a is to replace it. After each number of steps
// either a dies, or d does.
func TestInterruptedMoves(t *testing.T) {
	for _, tc := range []struct {
		done        string // before the node dies
		joiningDies string // what happens then if it is a
		homes       string
		otherDies   string // what happens if it is d
	}{
		{"place", "place", "c/d b/d d/d", "add a/d, vote a/d, remove b/d, place"},
		{"place, add a/d", "remove a/d, place", "c/d b/d d/d", "vote a/d, remove b/d, place"},
		{"place, add a/d, vote a/d", "remove a/d, place", "c/d b/d d/d", "remove b/d, place"},
		{"place, add a/d, vote a/d, remove b/d", "place", "c/d a/d d/d", "place"},
	} {
		begin := func(t *testing.T) *rig {
			x := newRig(t, false, "a", "b", "c", "d")
			x.place("c b d")
			x.set("b", true, false)
			for range strings.Count(tc.done, ",") + 1 {
				if _, waits := x.next(); waits != "" {
					t.Fatal(waits)
				}
			}
			if done := x.taken(); done != tc.done {
				t.Fatalf("did %s", done)
			}
			return x
		}
		t.Run("the joining node dies after "+tc.done, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := begin(t)
				x.die("a")
				if waits := x.finish(); waits != "" {
					t.Error(waits)
				}
				x.expect(tc.joiningDies, tc.homes)
			})
		})
		t.Run("another node dies after "+tc.done, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := begin(t)
				x.die("d")
				if waits := x.finish(); waits != "" {
					t.Error(waits)
				}
				x.expect(tc.otherDies, "c/d a/d d/d")
			})
		})
	}
}

// TestJoiningNodeDiesInRepair: the dead replica has left, and its successor dies before it votes. The other two
// remain a quorum, and the shard gets its third replica when there is a node for it.
func TestJoiningNodeDiesInRepair(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d")
		x.place("c b d")
		x.die("b")
		x.set("b", true, true)
		for range 3 {
			x.next()
		}
		x.die("a")
		x.settle("place, add a/d, remove b/d, remove a/d, place", "c/d d/d")
		x.revive("a")
		x.settle("place, add a/d, vote a/d, place", "c/d d/d a/d")
	})
}

// TestRandomMoves: nodes fall ill, die, come back and are drained at any moment. Whatever the
// reconciler does then, only a healthy replica gets a vote, and a healthy one loses its own only to a healthy one.
// A move leaves a quorum and as many voters as it found, but a dead replica may go just before its healthy successor votes.
func TestRandomMoves(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		seed := rand.Uint64()
		defer func() {
			if t.Failed() {
				t.Logf("seed %d", seed)
			}
		}()
		random := rand.New(rand.NewPCG(seed, 0))
		nodes := []string{"a", "b", "c", "d", "e"}
		x := newRig(t, false, nodes...)
		x.place("c b d")
		x.mu.Lock()
		x.asked = func(r *shoalpb.ReconfigureRequest) {
			if r.Change == shoalpb.ReconfigureRequest_CHANGE_LOOK {
				return
			}
			voters := 0
			for _, m := range x.members[1] {
				if m.Voter && m.Server != r.Server {
					voters++
				}
			}
			s := x.status(1)
			voter, _ := s.Find(r.Server)
			switch r.Change {
			case shoalpb.ReconfigureRequest_CHANGE_ADD_VOTER:
				if x.ill[r.Server] || s.Quorum() != nil {
					t.Errorf("%v while %v are ill", r, s.Ill())
				}
			case shoalpb.ReconfigureRequest_CHANGE_REMOVE:
				p := x.placed()
				n, _ := x.node(raftgroup.NodeOf(r.Server))
				successor, joined := s.Find(p.Joining)
				goesFirst := r.Server == p.Leaving && !n.Up && joined && !successor.Voter && !x.ill[p.Joining]
				if voter.Voter && (voters < 2 || voters < min(3, len(p.Replicas)) && !goesFirst) {
					t.Errorf("%v leaves %d voters of %+v", r, voters, p)
				}
				if voter.Voter && r.Server == p.Leaving && (x.ill[p.Joining] && !x.ill[r.Server] || s.QuorumWithout(r.Server) != nil) {
					t.Errorf("%v while %v are ill", r, s.Ill())
				}
			}
		}
		x.mu.Unlock()
		for range 150 {
			node := nodes[random.IntN(len(nodes))]
			n, _ := x.node(node)
			switch random.IntN(8) {
			case 0:
				x.set(node, !n.Drained, false)
			case 1:
				if n.Up {
					x.fall(node+"/d", random.IntN(2) == 0)
				}
			case 2:
				if n.Up {
					x.die(node)
				}
			case 3, 4:
				x.revive(node)
			default:
				x.next()
			}
		}
		for _, node := range nodes {
			x.revive(node)
			x.set(node, node == "c", false)
		}
		if waits := x.finish(); waits != "" {
			t.Errorf("waits for %q although all are well", waits)
		}
		homes := x.placed().Replicas
		if len(homes) != 3 || slices.Contains(homes, "c/d") {
			t.Errorf("c is drained, and the shard is on %v", homes)
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, m := range x.members[1] {
			if !m.Voter || !slices.Contains(homes, m.Server) || len(x.members[1]) != len(homes) {
				t.Errorf("the group has %v, its placement is %v", x.members[1], homes)
			}
		}
	})
}
