package report

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	shoalpb "github.com/shoalmq/shoal/proto"
)

func drawStatus(r *rand.Rand) *Status {
	s := &Status{}
	for i := range 1 + r.IntN(9) {
		host := r.IntN(6)
		s.Nodes = append(s.Nodes, NodeStatus{
			Node: fmt.Sprint("n", i), Disk: "1", Up: r.IntN(8) > 0, Host: []string{"", "a", "b", "c", "d", "e"}[host], Zone: []string{"", "x", "x", "y", "y", "z"}[host],
		})
	}
	servers := func() (list []string) {
		for _, i := range r.Perm(len(s.Nodes))[:min(len(s.Nodes), 1+r.IntN(5))] {
			list = append(list, fmt.Sprintf("n%d/%d", i, min(1, r.IntN(20)))) // some disks are gone
		}
		return list
	}
	s.Voters = servers()
	for id := range uint32(1 + r.IntN(3)) {
		s.Placement = append(s.Placement, PlacementStatus{Group: shoalpb.GroupName(id + 1), Replicas: servers()})
	}
	return s
}

// working returns the groups that have a majority if the nodes fail for which fails is true.
func working(s *Status, fails func(NodeStatus) bool) (groups []string) {
	for _, p := range append([]PlacementStatus{{Group: shoalpb.GroupName(0), Replicas: s.Voters}}, s.Placement...) {
		votes := 0
		for _, x := range s.Nodes {
			if x.Up && !fails(x) && slices.Contains(p.Replicas, x.Node+"/"+x.Disk) {
				votes++
			}
		}
		if 2*votes > len(p.Replicas) {
			groups = append(groups, p.Group)
		}
	}
	return groups
}

// TestRisksAgreeWithMajorities: when a node, a machine or a zone fails, exactly those groups stop that the risks within it name.
func TestRisksAgreeWithMajorities(t *testing.T) {
	r, seen := rand.New(rand.NewPCG(6, 9)), map[string]bool{}
	for range 3000 {
		s := drawStatus(r)
		before, risks, other := working(s, func(NodeStatus) bool { return false }), s.Risks(), s.Nodes[r.IntN(len(s.Nodes))]
		for kind, fails := range map[string]func(NodeStatus) bool{
			"node": func(x NodeStatus) bool { return x.Node == other.Node },
			"host": func(x NodeStatus) bool { return x.Host != "" && x.Host == other.Host },
			"zone": func(x NodeStatus) bool { return x.Zone != "" && x.Zone == other.Zone },
		} {
			survives := func(node string) bool {
				return slices.ContainsFunc(s.Nodes, func(x NodeStatus) bool { return x.Node == node && !fails(x) })
			}
			left := slices.Clone(before)
			for _, risk := range risks {
				if !slices.ContainsFunc(risk.Nodes, survives) {
					left = slices.DeleteFunc(left, func(group string) bool { return slices.Contains(risk.Stops, group) })
					seen[risk.Kind] = true
				}
			}
			if want := working(s, fails); !slices.Equal(left, want) {
				t.Fatalf("without the %s of %s, %v work and not %v\n%+v\n%+v", kind, other.Node, want, left, s, risks)
			}
		}
		hasNode := slices.ContainsFunc(risks, func(r Risk) bool { return r.Kind == "node" })
		if canLose := redundancyOf(s).canLose; canLose >= 0 && hasNode != (canLose == 0) || canLose < 0 != (len(before) <= len(s.Placement)) {
			t.Fatalf("it can lose %d nodes\n%+v\n%+v", canLose, s, risks)
		}
	}
	if len(seen) != 3 {
		t.Errorf("only these kinds were drawn: %v", seen)
	}
}

// TestAddressesTellMachines: a node that names no host is on the machine at which others dial it.
func TestAddressesTellMachines(t *testing.T) {
	for _, tc := range []struct{ first, second, secondHost, want string }{
		{"m:1", "m:2", "", "m"},
		{"m:1", "m:2", "m", "m"},
		{"m:1", "n:2", "", ""},
		{"m:1", "m:2", "other", ""},
		{"127.0.0.1:1", "127.0.0.1:2", "", ""},
		{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1", "127.0.0.1"},
	} {
		s := Status{Voters: []string{"a/1", "b/1", "c/1"}, Nodes: []NodeStatus{
			{Node: "a", Disk: "1", Up: true, RPC: tc.first},
			{Node: "b", Disk: "1", Up: true, RPC: tc.second, Host: tc.secondHost},
			{Node: "c", Disk: "1", Up: true, RPC: "third:1"},
		}}
		got := ""
		for _, r := range s.Risks() {
			got += r.Name
		}
		if got != tc.want {
			t.Errorf("%+v: at risk is %q", tc, got)
		}
	}
}
