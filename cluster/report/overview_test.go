package report

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestShardOverview: of two that call themselves leaders the later one is; a
// replica on another disk than the placement's is unknown.
func TestShardOverview(t *testing.T) {
	group := func(state string, term, applied uint64, sessions int) []GroupStatus {
		return []GroupStatus{{Group: "shard-1", State: state, Term: term, Applied: applied, Sessions: sessions, Subscriptions: 2 * sessions, Shared: 1, Dropped: 7, Bytes: 8}}
	}
	said := map[string]Status{
		"a": {Disk: "1", Groups: group("Leader", 4, 90, 1)},
		"b": {Disk: "2", Groups: group("Leader", 5, 100, 2)},
		"c": {Disk: "wiped", Groups: group("Follower", 5, 10, 0)},
		"d": {Disk: "4", Groups: group("Follower", 5, 60, 0)},
	}
	p := PlacementStatus{Group: "shard-1", Replicas: []string{"a/1", "b/2", "c/3"}, Joining: "d/4", Leaving: "c/3"}
	want := Shard{Shard: "shard-1", Leader: "b", Sessions: 2, Subscriptions: 4, Shared: 1, Dropped: 7, Bytes: 8, Replicas: []Replica{
		{Node: "a", Disk: "1", State: "leader", Behind: 10},
		{Node: "b", Disk: "2", State: "leader"},
		{Node: "c", Disk: "3", State: "unknown", Change: "leaving"},
		{Node: "d", Disk: "4", State: "follower", Change: "joining", Behind: 40},
	}}
	for range 20 { // whatever the order of a map is
		if got := shardOverview(p, said); !reflect.DeepEqual(got, want) {
			t.Fatalf("got  %+v\nwant %+v", got, want)
		}
	}
}

// TestMember: what an operator reads about a node, and whether that is what the node itself says
// or only what the directory knows.
func TestMember(t *testing.T) {
	own := Status{Placement: []PlacementStatus{
		{Replicas: []string{"a/1", "b/1"}}, {Replicas: []string{"a/1"}, Joining: "b/1", Leaving: "a/1"}, {Replicas: []string{"ab/1"}},
	}}
	said := map[string]Status{"b": {Ready: false, Reason: "no lease", Lease: false, DiskFree: 7}, "a": {Ready: true, Lease: true}}
	for _, tc := range []struct {
		node NodeStatus
		want string
	}{
		{NodeStatus{Node: "a", Up: true}, "up, ready true, , 2 replicas, "},
		{NodeStatus{Node: "b", Up: true, Drained: true}, "up, ready false, no lease, 2 replicas, drained"},
		{NodeStatus{Node: "b", Drained: true, Leaving: true}, "down, ready false, , 2 replicas, leaving"}, // what it said before is old
		{NodeStatus{Node: "c", Up: true}, "silent, ready false, , 0 replicas, "},
		{NodeStatus{Node: "c"}, "down, ready false, , 0 replicas, "},
	} {
		m := member(tc.node, own, said)
		if got := fmt.Sprintf("%s, ready %t, %s, %d replicas, %s", m.State, m.Ready, m.Reason, m.Replicas, m.Wish); got != tc.want {
			t.Errorf("%+v: %s\nwant %s", tc.node, got, tc.want)
		}
	}
	o := Overview{Members: []Member{{Node: "a"}, {Node: "b"}}}
	if o.Member("b") != &o.Members[1] || o.Member("c") != nil {
		t.Error("a member is not found by its name")
	}
}

// TestElsewhere: clients of a node that stops are sent to nodes that stay, in turn, and never to
// one that is about to stop itself.
func TestElsewhere(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		x.Create(1, "a", "b", "c", "d", "e", "f", "g")
		var draining []gossip.Member
		n := &Reporter{peers: x.Peers, view: x.View, c: Config{Members: func() []gossip.Member { return draining }}}
		expect := func(want ...string) {
			t.Helper()
			got := map[string]int{}
			for range 2 * len(want) {
				got[n.Elsewhere(nil)]++
			}
			for _, addr := range want {
				if got[addr] != 2 {
					t.Errorf("clients go to %v, want %v in turn", got, want)
				}
			}
		}
		x.Down("b", 1)
		x.Commit(&shoalpb.Proposal{SetNode: &shoalpb.SetNode{Node: "c", Drained: true}})
		x.Commit(&shoalpb.Proposal{SetNode: &shoalpb.SetNode{Node: "d", Leaving: true}})
		draining = []gossip.Member{{Meta: gossip.Meta{Node: "e", Draining: true}}, {Meta: gossip.Meta{Node: "f", Draining: true, Stays: true}}}
		expect("f:1883", "g:1883")
		if got := n.Elsewhere([]string{"c", "g"}) + n.Elsewhere([]string{"c", "g"}) + n.Elsewhere([]string{}); got != "g:1883g:1883" {
			t.Errorf("of c and g, clients are sent to %q", got)
		}
		x.Down("f", 1)
		expect("g:1883")
		x.Down("g", 1)
		expect("") // there is nobody
	})
}
