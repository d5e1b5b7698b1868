package routing

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// seated returns a shard whose members are connected to these nodes.
func seated(group, behind uint32, nodes ...string) directory.ShareCandidate {
	var seats []byte
	for i, node := range nodes {
		seats = topic.AppendSeat(seats, fmt.Sprint(group, "-", i), node)
	}
	n := uint32(len(nodes))
	return directory.ShareCandidate{Source: directory.Source{Group: group}, QoS: 1, Members: n, Attached: n, Behind: behind, Seats: topic.Seats(seats)}
}

// TestKeyedTargets: each member has the same chance, whether its target names it or not, and a target that is behind keeps its
// keys. One that goes changes nothing between the others.
func TestKeyedTargets(t *testing.T) {
	unnamed := seated(3, 0, "a", "a", "a")
	unnamed.Seats = ""
	all := directory.ShareTargets{Candidates: []directory.ShareCandidate{seated(1, 1, "a"), seated(2, 0, "a", "b"), unnamed}}
	for _, strategy := range []string{"hash", "sticky"} {
		v, got := &View{strategy: strategy}, map[uint32]float64{}
		const keys = 6000
		for i := range keys {
			m := &shoalpb.Message{Topic: fmt.Sprint("t/", i), Publisher: fmt.Sprint("p", i), Qos: 1}
			c, hint := v.Pick(&all, m)
			got[c.Group]++
			for gone := range all.Candidates {
				p := &shoalpb.Pick{Without: []*shoalpb.Target{{Group: uint32(gone + 1)}}}
				again, key := v.PickAgain(directory.ShareTargets{Candidates: slices.Clone(all.Candidates)}, p, 1, v.KeyOf(m))
				if key != hint || (again.Group == c.Group) == (c.Group == uint32(gone+1)) {
					t.Fatalf("%s: without shard %d, key %d goes from %d to %d", strategy, gone+1, i, c.Group, again.Group)
				}
			}
		}
		for _, c := range all.Candidates {
			if want := keys * float64(c.Members) / 6; math.Abs(got[c.Group]-want) > want/10 {
				t.Errorf("%s: the shards got %v", strategy, got)
			}
		}
	}
}

// TestLocalMembers: a durable member is local where its client is connected, wherever its shard is led.
func TestLocalMembers(t *testing.T) {
	v := &View{strategy: "local", node: "a"}
	v.version.Store(logformat.LastFormat)
	for behind, want := range []uint32{2, 1} {
		of := &directory.Targets{Shares: []directory.ShareTargets{{
			Turns: new(directory.Turns), Candidates: []directory.ShareCandidate{seated(1, 0, "b", "c"), seated(2, uint32(behind), "a")},
		}}}
		for range 6 {
			if got := v.Picked(of, &shoalpb.Message{Qos: 1}).Shards[0]; got.Group != want || got.Picks[0].Near != topic.Key("a") {
				t.Fatalf("%d behind: shard %d gets %v, want shard %d", behind, got.Group, got.Picks, want)
			}
		}
	}
}

func TestMayRelieve(t *testing.T) {
	ready, stuck, away := seated(1, 0, "a"), seated(2, 1, "a"), directory.ShareCandidate{Source: directory.Source{Group: 3}, QoS: 1, Members: 1}
	type members = []directory.ShareCandidate
	for i, c := range []struct {
		strategy        string
		members         members
		connected, want bool
	}{
		{"round-robin", members{ready, stuck}, true, true},
		{"round-robin", members{stuck, stuck, away}, true, false},
		{"round-robin", members{stuck, away}, false, false},
		{"round-robin", members{ready, stuck, away}, false, true},
		{"hash", members{ready, stuck}, true, false},
		{"sticky", members{ready, stuck, away}, false, false},
		{"sticky", members{ready, away}, false, true},
	} {
		if got := (&View{strategy: c.strategy}).MayRelieve(directory.ShareTargets{Candidates: c.members}, c.connected); got != c.want {
			t.Errorf("case %d: %t", i, got)
		}
	}
}
