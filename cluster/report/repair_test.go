package report

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/test/clustertest"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRedundancy: the weakest group says how many more nodes may fail.
func TestRedundancy(t *testing.T) {
	servers := func(nodes string) (list []string) {
		for _, node := range nodes {
			list = append(list, string(node)+"/1")
		}
		return list
	}
	for _, tc := range []struct {
		voters, shard, down, silent string // f has a new disk
		want                        redundancy
	}{
		{"a", "a", "", "", redundancy{}},
		{"abcde", "abc", "", "", redundancy{canLose: 1}},
		{"abcde", "abcde", "", "", redundancy{canLose: 2}},
		{"abcde", "abcde", "a", "", redundancy{canLose: 1, down: 1, missing: 1}},
		{"abcde", "abc", "a", "", redundancy{down: 1, missing: 1}},
		{"abcde", "abc", "d", "", redundancy{canLose: 1, down: 1}},
		{"abcde", "abc", "de", "", redundancy{down: 2}},
		{"abcde", "abc", "a", "bc", redundancy{canLose: -1, down: 3, missing: 3}},
		{"abcde", "abf", "", "", redundancy{missing: 1}},
	} {
		s := Status{Voters: servers(tc.voters), Placement: []PlacementStatus{{Replicas: servers(tc.shard)}}, Nodes: []NodeStatus{{Node: "f", Disk: "2", Up: true}}}
		for _, node := range "abcde" {
			s.Nodes = append(s.Nodes, NodeStatus{Node: string(node), Disk: "1", Up: !strings.ContainsRune(tc.down, node)})
		}
		if got := redundancyOf(&s, strings.Split(tc.silent, "")...); got != tc.want {
			t.Errorf("%+v: %+v", tc, got)
		}
	}
}

// TestRepairStates: an operator learns when the replicas of a node are made again, or why not.
func TestRepairStates(t *testing.T) {
	worldtest.Run(t, func(t *testing.T) {
		x := clustertest.New(t, "a")
		x.OpenDirectory(nil, nil)
		x.Create(1, "a", "b", "c")
		x.Down("c", 1)
		expect := func(down, after time.Duration, want string) {
			t.Helper()
			x.View.Read(func(d *routing.Machine) {
				c, _ := d.Node("c")
				if got := fmt.Sprint(repairOf(d.Machine, c, down, after)); got != want {
					t.Errorf("%s, want %s", got, want)
				}
			})
		}
		expect(0, time.Minute, "{c [shard-1] blocked 0 every node that is up has a replica already}")
		x.Up("d", clustertest.Disk, 1)
		expect(time.Second, time.Minute, "{c [shard-1] waiting 59 }")
		expect(time.Minute, time.Minute, "{c [shard-1] running 0 }")
		expect(time.Hour, 0, "{c [shard-1] off 0 }")
		x.Commit(&shoalpb.Proposal{SetNode: &shoalpb.SetNode{Node: "c", Leaving: true}})
		expect(0, 0, "{c [shard-1] running 0 }")
	})
}

// TestSurvey: the largest replica and the longest absence count, and the reserve of a disk does not.
func TestSurvey(t *testing.T) {
	s := surveyOf(1, map[string]Status{
		"a": {DiskFree: 100, Groups: []GroupStatus{{Group: "shard-1", FileBytes: 50, Bytes: 20}}, Nodes: []NodeStatus{{Node: "d", Boot: 2, DownSeconds: 7}}},
		"b": {DiskFree: 10, Groups: []GroupStatus{{Group: "shard-1", Bytes: 30, BacklogBytes: 900, AwaitedFiles: 1}}, Nodes: []NodeStatus{{Node: "d", Boot: 2, DownSeconds: 3}}},
		"c": {},
	}, 40)
	if fmt.Sprint(s.Room, s.Size, s.Backlog, s.Damaged) != "map[a:60 b:0] map[1:950] map[1:900] map[1:[b]]" || s.Down[lease.Member{Node: "d", Boot: 2}] != 7*time.Second {
		t.Errorf("%+v", s)
	}
}
