package control

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestLateStep: the directory's leader was frozen just when it had decided on a step of a move, or the step was on its
// way to the shard's leader for long. Meanwhile its successor has given the move up, because the joining node had died.
// Then the step is taken all the same. The shard must have its replicas again where the directory says, and they must
// be able to move.
func TestLateStep(t *testing.T) {
	for _, tc := range []struct {
		begun  int // steps of the move that were taken before
		late   shoalpb.ReconfigureRequest_Change
		server string
	}{
		{1, shoalpb.ReconfigureRequest_CHANGE_ADD_NONVOTER, "a/d"},
		{3, shoalpb.ReconfigureRequest_CHANGE_REMOVE, "b/d"},
	} {
		t.Run(tc.late.String(), func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x := newRig(t, false, "a", "b", "c", "d")
				x.place("c b d")
				x.set("b", true, false)
				for range tc.begun {
					x.next()
				}
				x.die("a")
				x.finish() // gives the move up
				x.set("b", false, false)
				if p := x.placed(); p.Moving() || !slices.Contains(p.Replicas, "b/d") {
					t.Fatalf("the move was not given up: %+v", p)
				}
				if _, err := x.shards.Reconfigure(t.Context(), &shoalpb.ReconfigureRequest{Group: 1, Change: tc.late, Server: tc.server}); err != nil {
					t.Fatal(err)
				}
				if waits := x.finish(); waits != "" {
					t.Errorf("waits for %q", waits)
				}
				x.mu.Lock()
				var voters []string
				for _, m := range x.members[1] {
					if m.Voter {
						voters = append(voters, m.Server)
					}
				}
				all := len(x.members[1])
				x.mu.Unlock()
				slices.Sort(voters)
				if strings.Join(voters, " ") != "b/d c/d d/d" || all != 3 {
					t.Errorf("of %d replicas %v vote; the placement is %+v", all, voters, x.placed())
				}
				x.revive("a")
				x.set("b", true, false)
				x.fall("a/d", true) // it has no replica yet
				x.fall("a/d", false)
				if waits := x.finish(); waits != "" {
					t.Errorf("a later move waits for %q", waits)
				}
			})
		})
	}
}

// TestMoveOfALostShard: a shard loses its majority for good while it moves. The replicas of other shards still have to
// move: here to the new disk of a node.
func TestMoveOfALostShard(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t, false, "a", "b", "c", "d", "e")
		x.place("c b d")
		x.Commit(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: 2}})
		var second directory.Placement
		read := func() { x.g.Read(func(m *routing.Machine) { second = m.Placed(2) }) }
		read()
		x.mu.Lock()
		for _, server := range second.Replicas {
			x.members[2] = append(x.members[2], raftgroup.Member{Server: server, Voter: true})
		}
		x.mu.Unlock()
		x.set("b", true, false)
		for !x.placed().Moving() {
			x.next()
		}
		x.mu.Lock()
		x.lost = 1
		x.mu.Unlock()
		node := raftgroup.NodeOf(second.Replicas[0])
		x.die(node)
		x.Up(node, "new", 2)
		for range 20 {
			x.next()
		}
		if read(); !slices.Contains(second.Replicas, node+"/new") {
			t.Errorf("shard 2 is on %+v, and node %s has a new disk", second, node)
		}
	})
}
