package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// newBacklogRig makes five nodes, and a shard on each list of nodes. Copies of backlogs do not end before endCopies.
func newBacklogRig(t *testing.T, backlog map[uint32]uint64, homes ...string) *rig {
	x := newRig(t, false)
	nodes := []string{"a", "b", "c", "d", "e"}
	for _, node := range nodes[1:] {
		x.Answer(node, x.shards)
	}
	x.Create(uint32(len(homes)), nodes...)
	for i, list := range homes {
		p := &shoalpb.Place{Group: uint32(i + 1), Version: 1}
		for _, node := range strings.Fields(list) {
			p.Replicas = append(p.Replicas, node+"/d")
			x.members[p.Group] = append(x.members[p.Group], raftgroup.Member{Server: node + "/d", Voter: true})
		}
		x.Commit(&shoalpb.Proposal{Place: p})
	}
	x.copying = slices.Collect(maps.Keys(backlog))
	x.control.c.Survey = func(context.Context) Survey { return Survey{Size: backlog, Backlog: backlog} }
	return x
}

func (x *rig) endCopies() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.copying = nil
}

// expectOn does all that can be done, and checks which shards a node has then. Those that it is leaving have a mark.
func (x *rig) expectOn(node, want string) {
	x.t.Helper()
	for range 30 {
		x.next()
	}
	var got []string
	x.g.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			if p := d.Placed(id); p.Leaving == node+"/d" {
				got = append(got, fmt.Sprint(id, "*"))
			} else if slices.Contains(p.Replicas, node+"/d") {
				got = append(got, fmt.Sprint(id))
			}
		}
	})
	if strings.Join(got, " ") != want {
		x.t.Errorf("%s has the shards %v, want %s; steps: %s", node, got, want, x.taken())
	}
}

// TestLongCopyDelaysNoRepair: the smaller backlog moves first, and only short moves and one repair overtake it.
func TestLongCopyDelaysNoRepair(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newBacklogRig(t, map[uint32]uint64{1: 9, 2: 5, 3: 9, 4: 7}, "c b d", "c b d", "c d e", "c d e", "c d e")
		x.set("b", true, false)
		x.expectOn("b", "1 2*")
		x.die("e")
		x.pass(time.Hour)
		x.expectOn("e", "3 4*")
		x.expectOn("b", "1 2*")
		x.endCopies()
		x.expectOn("e", "")
	})
}

// TestLongCopySurvivesARestart: the joining node keeps its replica, unless it stays down.
func TestLongCopySurvivesARestart(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newBacklogRig(t, map[uint32]uint64{1: 9}, "c b d")
		x.set("a", true, false)
		x.set("b", true, false)
		x.finish()
		x.die("e")
		x.pass(resumeTimeout - time.Second)
		if waits := x.finish(); !strings.Contains(waits, "e is down; its copy goes on") {
			t.Errorf("waits for %q", waits)
		}
		x.revive("e")
		x.expectOn("b", "1*")
		x.die("e")
		x.pass(resumeTimeout)
		x.settle("place, add e/d, remove e/d, place", "c/d b/d d/d")
	})
}

func TestRoomIsNotPromisedTwice(t *testing.T) {
	s := Survey{Room: map[string]uint64{"a": 10, "b": 10}, Size: map[uint32]uint64{1: 6, 2: 6}}
	if moving := map[uint32]directory.Placement{1: {Joining: "a/d"}}; s.fits("a", 2, moving) || !s.fits("b", 2, moving) {
		t.Error("shard 2 should fit only where shard 1 does not go")
	}
}

// TestLastCopyOfAFileStays: b is replaced while c lacks a file. It stays without a vote until one of these things happens.
func TestLastCopyOfAFileStays(t *testing.T) {
	for name, end := range map[string]func(*rig, *Survey){
		"the file is repaired":    func(x *rig, s *Survey) { x.revive("b"); s.Damaged[1] = []string{"b"} },
		"b is removed":            func(x *rig, _ *Survey) { x.set("b", true, true) },
		"b has a new disk":        func(x *rig, _ *Survey) { x.Up("b", "new", 9) },
		"another replica is away": func(x *rig, _ *Survey) { x.die("d"); x.pass(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			worldtest.Run(t, func(t *testing.T) {
				x, size := newBacklogRig(t, nil, "c b d"), map[uint32]uint64{1: 9}
				damaged := Survey{Size: size, Backlog: size, Damaged: map[uint32][]string{1: {"c"}}}
				survey := damaged
				x.control.c.Survey = func(context.Context) Survey { return survey }
				expectWait := func(steps string) {
					t.Helper()
					if waits, got := x.finish(), x.taken(); got != steps || !strings.Contains(waits, "b may have the last intact copy") {
						t.Fatalf("steps %q, want %q; waits for %q", got, steps, waits)
					}
				}
				x.set("a", true, false)
				x.die("b")
				x.pass(time.Hour)
				expectWait("place, add e/d, demote b/d, vote e/d")
				x.die("e")
				survey = Survey{Size: map[uint32]uint64{1: 0}} // nobody answers
				expectWait("")
				x.revive("e")
				survey = damaged
				end(x, &survey)
				x.next()
				x.next()
				x.expect("remove b/d, place", "c/d e/d d/d")
			})
		})
	}
}
