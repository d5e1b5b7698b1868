package kube

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
)

// TestCheck: two shards of 10 MiB each have to move to shoal-2, which has 25 MiB beyond its reserve.
func TestCheck(t *testing.T) {
	const reserve = 100 << 20
	for want, change := range map[string]func(v *view, groups []report.GroupStatus){
		"<nil>":                    func(*view, []report.GroupStatus) {},
		"shoal-2 lacks disk space": func(_ *view, g []report.GroupStatus) { g[1].BacklogBytes = 6 << 20 },
		"damaged files of shard-2": func(_ *view, g []report.GroupStatus) { g[1].AwaitedFiles = 1 },
		"shard-1 has no leader":    func(_ *view, g []report.GroupStatus) { g[0].State = "Candidate" },
		"only 3 of the nodes":      func(v *view, _ []report.GroupStatus) { v.ReplicaCount = 5 },
		"not ready: low on memory": func(v *view, _ []report.GroupStatus) { v.statuses["shoal-1"] = report.Status{Reason: "low on memory"} },
	} {
		v := &view{Status: report.Status{ReplicaCount: 3}, statuses: map[string]report.Status{}}
		var groups []report.GroupStatus
		for _, shard := range []string{"shard-1", "shard-2"} {
			groups = append(groups, report.GroupStatus{Group: shard, State: "Leader", FileBytes: 10 << 20})
			v.Placement = append(v.Placement, report.PlacementStatus{Group: shard, Replicas: []string{"shoal-0/d", "shoal-1/d", "shoal-3/d"}})
		}
		for i := range 4 {
			v.Nodes = append(v.Nodes, report.NodeStatus{Node: fmt.Sprint("shoal-", i), Up: true})
			v.statuses[v.Nodes[i].Node] = report.Status{Ready: true, DiskFree: reserve + 25<<20}
		}
		v.statuses["shoal-0"] = report.Status{Ready: true, DiskFree: 1, Groups: groups}
		change(v, groups)
		r := removal{Cluster: &Cluster{Set: "shoal"}, keep: 3, reserve: reserve}
		if err := r.check(v); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v; want %q", err, want)
		}
	}
}
