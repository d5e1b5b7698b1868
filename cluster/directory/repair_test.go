package directory

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// TestRepairs: node 0 is away, and the shard is on the first nodes. Its replica goes where it does not
// make the shard depend on one host or zone.
func TestRepairs(t *testing.T) {
	for _, tc := range []struct {
		name         string
		replicas     uint32
		hosts, zones string // of nodes 0, 1, …
		down         string
		to           string // "" if it cannot be repaired
		why          error
	}{
		{name: "a free node", hosts: "....", zones: "....", to: "3"},
		{name: "no free node", hosts: "...", zones: "...", why: errNoNode},
		{name: "the free node is down", hosts: "....", zones: "....", down: "3", why: errNoNode},
		{name: "no quorum", hosts: ".....", zones: ".....", down: "1", why: errNoQuorum},
		{name: "a host of its own", hosts: "abcbd", zones: ".....", to: "4"},
		{name: "only hosts that have a replica", hosts: "abcbc", zones: ".....", why: errColocated},
		{name: "its own host", hosts: "abcba", zones: ".....", to: "4"},
		{name: "its zone is lost", hosts: "abcde", zones: "xyzyz", why: errColocated},
		{name: "all are in one zone", hosts: "abcd", zones: "xxxx", to: "3"},
		{name: "two of five in a zone", replicas: 5, hosts: "abcdefg", zones: "xxyyzyz", to: "6"},
		{name: "three of five in a zone", replicas: 5, hosts: "abcdef", zones: "xxyyzy", why: errColocated},
	} {
		m := New()
		propose := func(p *shoalpb.Proposal) {
			rs, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: 1, Proposals: []*shoalpb.Proposal{p}}, nil)
			if err != nil || rs[0].Err != "" {
				t.Fatal(tc.name, rs, err)
			}
		}
		propose(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: "c", Version: 1, Shards: 1, Replicas: tc.replicas, Members: members(max(int(tc.replicas), 3))}})
		for i := range tc.hosts {
			name := fmt.Sprint("node-", i)
			propose(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{
				Node: name, Disk: fmt.Sprint("disk", i), Boot: 1, Version: 1, Host: strings.Trim(tc.hosts[i:i+1], "."), Zone: strings.Trim(tc.zones[i:i+1], "."),
			}}})
			if i == 0 || strings.Contains(tc.down, fmt.Sprint(i)) {
				propose(&shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: name, Boot: 1}})
			}
		}
		if plan := m.Plan(Conditions{}); len(plan) > 0 {
			t.Errorf("%s: %v, although no node is away", tc.name, plan)
		}
		to := ""
		for _, move := range m.Plan(Conditions{Away: func(node string) bool { return node == "node-0" }}) {
			if move.Leaving == "node-0/disk0" {
				to = strings.TrimPrefix(nodeOf(move.Joining), "node-")
			}
		}
		if why := m.CheckRepair(1, "node-0/disk0"); to != tc.to || why != tc.why {
			t.Errorf("%s: to %q (%v), want %q (%v)", tc.name, to, why, tc.to, tc.why)
		}
	}
}

// TestReplicaCount: the number of replicas holds at birth, for shards that are added, after each change, and
// after a restart. Nodes that are away lose their replicas if others can take them, and get some when they return.
func TestReplicaCount(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := New()
		propose := proposer(t, m)
		counts := rapid.SampledFrom([]uint32{3, 5})
		nodes, want := rapid.IntRange(3, 7).Draw(t, "nodes"), counts.Draw(t, "at birth")
		propose(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: "c", Version: 1, Shards: 6, Replicas: want, Members: members(nodes)}})
		allUp := func() {
			for _, n := range m.Nodes() {
				propose(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{Node: n.Info.Node, Disk: n.Info.Disk, Boot: n.Info.Boot + 1, Version: 1}}})
			}
		}
		expect := func(missing int) {
			for id := uint32(1); id <= m.Shards(); id++ {
				if len(m.Placement(id)) != min(int(want), nodes) || len(m.Missing(id)) != missing {
					t.Fatalf("shard %d is on %v, and lacks %v", id, m.Placement(id), m.Missing(id))
				}
			}
		}
		finish := func() {
			for range 200 {
				plan := m.Plan(Conditions{Settled: anySettled, Away: func(string) bool { return true }})
				if len(plan) == 0 {
					return
				}
				propose(&shoalpb.Proposal{Place: rapid.SampledFrom(plan).Draw(t, "move")})
				for id := uint32(1); id <= m.Shards(); id++ {
					if p := m.Placed(id); p.Moving() {
						propose(&shoalpb.Proposal{Place: &shoalpb.Place{Group: id, Version: p.Version, Replicas: p.Finished()}})
					}
				}
			}
			t.Fatal("the moves do not end")
		}
		allUp()
		expect(0)
		for range 2 {
			want = counts.Draw(t, "later")
			propose(&shoalpb.Proposal{SetReplicas: &shoalpb.SetReplicas{Replicas: want}})
			finish()
			propose(&shoalpb.Proposal{AddShards: &shoalpb.AddShards{Shards: m.Shards() + 1}})
			expect(0)
			away := rapid.SampledFrom(m.Nodes()).Draw(t, "away").Info
			propose(&shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: away.Node, Boot: away.Boot}})
			finish()
			expect(boolToInt(nodes <= int(want)))
			allUp()
			if finish(); m.firstShardOn(away.Node) == 0 {
				t.Fatalf("%s is back, and has no replica", away.Node)
			}
		}
		row := encode(m.clusterRow(0))
		if again := New(); again.loadCluster(nil, row) != nil || again.ReplicaCount() != int(want) {
			t.Fatalf("%d replicas after a restart, want %d", again.ReplicaCount(), want)
		}
	})
}
