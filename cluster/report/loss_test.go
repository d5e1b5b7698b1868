package report

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

// cluster is three nodes that are in good order, as node a sees them. Node b leads both shards and has
// three clients.
func cluster() (own Status, said map[string]Status, groups []groupState) {
	own = Status{Node: "a", Placement: []PlacementStatus{{Group: "shard-1"}, {Group: "shard-2"}}}
	said = map[string]Status{}
	for _, node := range []string{"a", "b", "c"} {
		own.Nodes = append(own.Nodes, NodeStatus{Node: node, Disk: "1", Up: true})
		s := Status{Node: node, Disk: "1", Ready: true, Figures: map[string]float64{}}
		for i := range own.Placement {
			p := &own.Placement[i]
			p.Replicas = append(p.Replicas, node+"/1")
			g := GroupStatus{Group: p.Group, State: "Follower", Term: 1}
			if node == "b" {
				g.State, s.Figures[clientsConnected] = "Leader", 3
			}
			s.Groups = append(s.Groups, g)
		}
		said[node] = s
	}
	for _, name := range []string{"directory", "shard-1", "shard-2"} {
		s := &raftgroup.GroupStatus{Last: 1_000_000}
		for _, node := range own.Nodes {
			s.Members = append(s.Members, raftgroup.Member{Server: node.Node + "/1", Voter: true, Matched: s.Last})
		}
		groups = append(groups, groupState{name: name, status: s})
	}
	return own, said, groups
}

// lossOf is what newLoss does, with these answers of the groups' leaders.
func lossOf(node string, own Status, said map[string]Status, groups []groupState) Loss {
	o, l := overviewOf(own, said), Loss{Node: node}
	l.evaluate(&o, said, groups)
	return l
}

// TestReasonsAgainstStopping: an operator who stops node b must not lose messages or stop clients. So each fault
// that would do that is a reason against it, with what to do, and faults that b itself has are none.
func TestReasonsAgainstStopping(t *testing.T) {
	change := func(said map[string]Status, node string, how func(*Status)) {
		s := said[node]
		how(&s)
		said[node] = s
	}
	for name, tc := range map[string]struct {
		fault func(own *Status, said map[string]Status, groups []groupState)
		want  string
	}{
		"none": {func(*Status, map[string]Status, []groupState) {}, ""},
		"another node is down": {func(own *Status, _ map[string]Status, _ []groupState) { own.Nodes[2].Up = false },
			"node c is down: start it first, or remove it for good"},
		"another node has just got a new disk": {func(_ *Status, said map[string]Status, _ []groupState) {
			change(said, "c", func(s *Status) { s.Disk = "2" })
		}, "without it there is no majority of healthy replicas of directory, shard-1, shard-2, node c has not caught up yet with directory, shard-1, shard-2"},
		"a node is down, and its replicas were made again": {func(own *Status, _ map[string]Status, _ []groupState) {
			own.Nodes = append(own.Nodes, NodeStatus{Node: "d", Disk: "1"})
		}, ""},
		"one of five replicas is down": {func(own *Status, said map[string]Status, groups []groupState) {
			own.Nodes = append(own.Nodes, NodeStatus{Node: "d", Disk: "1"}, NodeStatus{Node: "e", Disk: "1", Up: true})
			said["e"] = Status{Ready: true}
			for _, g := range groups {
				g.status.Members = append(g.status.Members, raftgroup.Member{Server: "d/1", Voter: true}, raftgroup.Member{Server: "e/1", Voter: true, Matched: g.status.Last})
			}
		}, ""},
		"another node is silent": {func(_ *Status, said map[string]Status, _ []groupState) { delete(said, "c") }, "node c does not answer"},
		"another node is not ready": {func(_ *Status, said map[string]Status, _ []groupState) {
			change(said, "c", func(s *Status) { s.Ready, s.Reason = false, "no lease" })
		}, "node c is not ready: no lease"},
		"the disk of another node hangs": {func(_ *Status, said map[string]Status, _ []groupState) {
			change(said, "c", func(s *Status) { s.Slow = []string{"the disk of c is slow", "the disk of b is slow"} })
		}, "the disk of c is slow"},
		"its own disk hangs": {func(_ *Status, said map[string]Status, _ []groupState) {
			change(said, "b", func(s *Status) { s.Slow = []string{"the disk of b is slow"} })
		}, ""},
		"it is down": {func(own *Status, _ map[string]Status, _ []groupState) { own.Nodes[1].Up = false }, ""},
		"the others take no clients": {func(own *Status, _ map[string]Status, _ []groupState) {
			own.Nodes[0].Drained, own.Nodes[2].Leaving = true, true
		}, "no other node would take its clients"},
		"a group has no leader": {func(_ *Status, _ map[string]Status, groups []groupState) { groups[1].err = errors.New("timeout") },
			"no leader answers for shard-1"},
		"a replica is behind": {func(_ *Status, _ map[string]Status, groups []groupState) { groups[2].status.Members[2].Matched = 5 },
			"without it there is no majority of healthy replicas of shard-2, node c has not caught up yet with shard-2"},
		"a replica is silent": {func(_ *Status, _ map[string]Status, groups []groupState) {
			groups[0].status.Members[0].Silent = time.Hour
		}, "without it there is no majority of healthy replicas of directory, node a has not caught up yet with directory"},
		"its own replica is behind": {func(_ *Status, _ map[string]Status, groups []groupState) { groups[2].status.Members[1].Matched = 5 }, ""},
		"a replica without a vote is behind": {func(_ *Status, _ map[string]Status, groups []groupState) {
			groups[1].status.Members = append(groups[1].status.Members, raftgroup.Member{Server: "c/2"})
		}, "node c has not caught up yet with shard-1"},
		"a replica moves": {func(own *Status, _ map[string]Status, _ []groupState) { own.Placement[0].Leaving = "c/1" },
			"replicas are being moved: shard-1"},
	} {
		own, said, groups := cluster()
		tc.fault(&own, said, groups)
		l := lossOf("b", own, said, groups)
		if got := strings.Join(l.Reasons, ", "); got != tc.want || l.Can != (tc.want == "") {
			t.Errorf("%s: can %t, %s\nwant %s", name, l.Can, got, tc.want)
		}
	}
}

// TestEffectsOfStopping: an operator learns what happens to clients and shards, and whether a second node may
// stop meanwhile.
func TestEffectsOfStopping(t *testing.T) {
	const second = "until it is back, the cluster needs all other nodes: do not stop a second one"
	own, said, groups := cluster()
	expect := func(node string, want ...string) {
		t.Helper()
		if got := lossOf(node, own, said, groups).Effects; strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("if %s stops: %q\nwant %q", node, got, want)
		}
	}
	expect("a", second)
	expect("b", "other nodes take over the 2 shards that it leads", "it disconnects 3 clients, which can connect to a or c", second)
	for i := range groups { // five replicas survive two losses
		for _, server := range []string{"d/1", "e/1"} {
			groups[i].status.Members = append(groups[i].status.Members, raftgroup.Member{Server: server, Voter: true, Matched: groups[i].status.Last})
		}
	}
	said["b"].Figures[clientsConnected] = 1
	own.Nodes[2].Drained = true
	expect("b", "other nodes take over the 2 shards that it leads", "it disconnects 1 client, which can connect to a")
	own.Nodes[1].Up = false
	expect("b", "it is down already", "other nodes take over the 2 shards that it leads")
	own.Nodes[0].Drained = true
	own.Nodes[1].Up = true
	groups[0].err = errors.New("timeout")
	expect("b", "other nodes take over the 2 shards that it leads", "it disconnects 1 client, which no other node takes")
}

// TestSomeNames: an operator with hundreds of shards can still read the answer.
func TestSomeNames(t *testing.T) {
	var names []string
	for n, want := range []string{"", "s0", "s0, s1", "s0, s1, s2", "s0, s1, s2, s3", "s0, s1, s2, s3, s4", "s0, s1, s2, s3 and 2 others"} {
		if got := abbreviateList(names); got != want {
			t.Errorf("%d names: %q, want %q", n, got, want)
		}
		names = append(names, fmt.Sprint("s", n))
	}
}

// TestCanLose asks the leaders of a cluster that has two nodes, and one that is down.
func TestCanLose(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := newRig(t)
		l, err := x.CanLose(clustertest.Context(t), "a")
		if all := strings.Join(l.Reasons, ", "); err != nil || l.Can || !strings.Contains(all, "node c is down") || !strings.Contains(all, "majority of healthy replicas of directory, shard-1") {
			t.Errorf("%+v, %v", l, err)
		}
		if _, err := x.CanLose(t.Context(), "nobody"); !errors.Is(err, ErrNoNode) {
			t.Errorf("an unknown node: %v", err)
		}
	})
}
