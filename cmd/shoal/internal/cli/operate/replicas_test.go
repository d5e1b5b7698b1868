package operate

import (
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/cli"
)

// TestClusterReplicas: an operator reads how far the replicas are, how many nodes may fail, and what is repaired.
func TestClusterReplicas(t *testing.T) {
	o := overview(nil, "")
	o.ReplicaCount, o.CanLose = 3, 1
	o.Shards = []report.Shard{{Replicas: make([]report.Replica, 3)}, {Replicas: make([]report.Replica, 4)}, {Replicas: []report.Replica{{}, {}, {Change: "joining"}}}}
	o.Repairs = []report.Repair{
		{Node: "b", Shards: []string{"shard-1"}, State: "waiting", StartsIn: 90}, {Node: "c", Shards: []string{"shard-1", "shard-2"}, State: "running"},
		{Node: "d", Shards: []string{"shard-3"}, State: "blocked", Reason: "it rains"}, {Node: "e", Shards: []string{"shard-3"}, State: "off"},
	}
	addr := (&scripted{t: t, overviews: []*report.Overview{o}}).start()
	const want = `
can lose: any 1 node
repair of b, which is down and has 1 replica: starts in 1m30s
repair of c, which is down and has 2 replicas: running
repair of d, which is down and has 1 replica: not possible, because it rains
repair of e, which is down and has 1 replica: none, because repair-after is off
`
	for command, before := range map[string]string{"replicas": "replicas: 3, in place for 1 of 3 shards\n", "members": "", "shards": ""} {
		if got, err := shoal(t.Context(), nil, "cluster", command, "--http-addr", addr); err != nil || !strings.HasSuffix(got, before+want) {
			t.Errorf("%s: %v\n%s", command, err, got)
		}
	}
	for _, count := range []string{"0", "4"} {
		if _, err := shoal(t.Context(), nil, "cluster", "replicas", "--count", count, "--http-addr", addr); cli.ExitCode(err) != cli.ExitUsage {
			t.Errorf("%s replicas: %v", count, err)
		}
	}
}
