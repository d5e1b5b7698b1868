package health

import (
	"strings"
	"testing"
)

// TestLoweredStatefulSet: each problem that follows from too few pods names the way back, and no other loss of a node does.
func TestLoweredStatefulSet(t *testing.T) {
	for _, c := range []struct{ present, absent, want string }{
		{"my-shoal-0 my-shoal-1 my-shoal-2", "my-shoal-3 my-shoal-4", "`kubectl scale statefulset my-shoal --replicas=5`"},
		{"shoal-0", "shoal-1 shoal-2", "`kubectl scale statefulset shoal --replicas=3`"},
		{"shoal-0 shoal-2", "shoal-1", ""},
		{"node-1 node-3", "node-2", ""},
		{"node-1 node-2", "node-3", ""},
		{"a b", "c", ""},
	} {
		f := &Facts{Shards: []string{"shard-1"}}
		for name := range strings.FieldsSeq(c.present) {
			f.Nodes = append(f.Nodes, &NodeFacts{Node: name, HasLease: strings.Contains(c.present, " ")})
		}
		for name := range strings.FieldsSeq(c.absent) {
			f.Absent = append(f.Absent, Absent{Node: name, IsDown: true})
		}
		problems := append(append(noMajority(f), shardsWithoutLeader(f)...), lostNodes(f)...)
		if len(problems) != len(f.Absent)+1 {
			t.Errorf("without %s: %+v", c.absent, problems)
		}
		for _, p := range problems {
			if strings.Contains(p.Action, "kubectl") != (c.want != "") || !strings.Contains(p.Action, c.want) {
				t.Errorf("without %s: %s; want %q", c.absent, p.Action, c.want)
			}
		}
	}
}
