package directory

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// proposer returns a function that applies a proposal, and says why it was refused.
func proposer(t *rapid.T, m *Machine) func(*shoalpb.Proposal) string {
	return func(p *shoalpb.Proposal) string {
		rs, err := m.Apply(m.Applied()+1, &shoalpb.Entry{Format: 1, Proposals: []*shoalpb.Proposal{p}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return rs[0].Err
	}
}

// TestPlanComesToAnEnd: whatever has become of the nodes, making one planned move
// after the other ends, in a placement that has what it can have.
func TestPlanComesToAnEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := New()
		propose := proposer(t, m)
		founders, shards := rapid.IntRange(1, 6).Draw(t, "founders"), rapid.Uint32Range(1, 12).Draw(t, "shards")
		propose(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: "c", Version: 1, Shards: shards, Members: members(founders)}})
		up := func(i int, disk string) {
			name := fmt.Sprintf("node-%d", i)
			boot := max(1, m.MinBoot(name))
			host := rapid.SampledFrom([]string{"", "h0", "h1", "h2"}).Draw(t, "host")
			zone := map[string]string{"h0": "z0", "h1": "z0", "h2": "z1"}[host]
			propose(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{Node: name, Disk: disk, Boot: boot, Version: 1, Host: host, Zone: zone}}})
		}
		for i := range founders {
			up(i, fmt.Sprintf("disk%d", i))
		}
		for range rapid.IntRange(1, 5).Draw(t, "turns") {
			for range rapid.IntRange(1, 4).Draw(t, "changes") {
				i := rapid.IntRange(0, 7).Draw(t, "node")
				n, _ := m.Node(fmt.Sprintf("node-%d", i))
				down := &shoalpb.Proposal{NodeDown: &shoalpb.NodeDown{Node: n.Info.GetNode(), Boot: n.Info.GetBoot()}}
				switch rapid.SampledFrom([]string{"up", "down", "wiped", "set", "set"}).Draw(t, "change") {
				case "up":
					up(i, fmt.Sprintf("disk%d", i))
				case "down":
					propose(down)
				case "wiped":
					propose(down)
					up(i, fmt.Sprintf("wiped%d", m.Applied()))
				case "set":
					propose(&shoalpb.Proposal{SetNode: &shoalpb.SetNode{
						Node: n.Info.GetNode(), Drained: rapid.Bool().Draw(t, "drained"), Leaving: rapid.IntRange(0, 2).Draw(t, "leaving") == 0,
					}})
				}
			}
			settle(t, m, propose)
		}
	})
}

// settle makes planned moves until there are none, and looks at the end.
func settle(t *rapid.T, m *Machine, propose func(*shoalpb.Proposal) string) {
	limit := 6*int(m.Shards()) + 6
	for left := limit; ; left-- {
		plan := m.Plan(Conditions{Settled: anySettled})
		if len(plan) == 0 {
			break
		}
		if left == 0 {
			t.Fatalf("still moving after %d moves: %v", limit, plan[0])
		}
		move := rapid.SampledFrom(plan).Draw(t, "move")
		if refused := propose(&shoalpb.Proposal{Place: move}); refused != "" {
			t.Fatalf("%v: %s", move, refused)
		}
		p := m.Placed(move.Group)
		replicas := p.Finished()
		if p.Moving() && rapid.IntRange(0, 9).Draw(t, "given up") == 0 {
			replicas, left = p.Replicas, left+1
		}
		if refused := propose(&shoalpb.Proposal{Place: &shoalpb.Place{Group: move.Group, Version: p.Version, Replicas: replicas}}); refused != "" {
			t.Fatalf("end of %v: %s", move, refused)
		}
	}
	settled(t, m)
}

func settled(t *rapid.T, m *Machine) {
	var free []string // nodes that could take replicas
	staying := 0
	load := map[string]int{}
	for _, n := range m.Nodes() {
		if n.Up && !n.Leaving && !n.Drained {
			free = append(free, n.Info.Node)
		}
		if !n.Leaving {
			staying++
		}
	}
	for group := uint32(1); group <= m.Shards(); group++ {
		p := m.Placed(group)
		unused := slices.DeleteFunc(slices.Clone(free), func(node string) bool {
			return slices.ContainsFunc(p.Replicas, func(r string) bool { return nodeOf(r) == node })
		})
		if len(p.Replicas) < min(Replicas, staying) && len(unused) > 0 {
			t.Fatalf("shard %d on %v, and %v are free", group, p.Replicas, unused)
		}
		for _, r := range p.Replicas {
			load[nodeOf(r)]++
			n, _ := m.Node(nodeOf(r))
			if bad := !m.nodes.isCurrentDisk(r) || n.Leaving || n.Drained; bad && len(unused) > 0 {
				t.Fatalf("shard %d stays on %s (%v), and %v are free", group, r, p.Replicas, unused)
			}
		}
	}
	// No single move makes a shard safer, or loads more equal without harm to a shard.
	for group := uint32(1); group <= m.Shards(); group++ {
		nodes := nodesOf(m.Placement(group))
		for i, from := range nodes {
			for _, to := range free {
				if slices.Contains(nodes, to) || !slices.Contains(free, from) {
					continue
				}
				next := slices.Clone(nodes)
				next[i] = to
				now, then := together(m, nodes), together(m, next)
				if then < now || then == now && load[from]-load[to] > 1 {
					t.Fatalf("shard %d stays on %v: with %s in place of %s %d pairs would fail together, not %d; loads are %v", group, nodes, to, from, then, now, load)
				}
			}
		}
	}
}

func nodesOf(replicas []string) (nodes []string) {
	for _, r := range replicas {
		nodes = append(nodes, nodeOf(r))
	}
	return nodes
}

// together counts the pairs of nodes on one host, a hundred times, and in one zone.
func together(m *Machine, nodes []string) (pairs int) {
	at := map[string]int{}
	for _, name := range nodes {
		n, _ := m.Node(name)
		for where, weight := range map[string]int{"host " + n.Info.GetHost(): 100, "zone " + n.Info.GetZone(): 1} {
			if !strings.HasSuffix(where, " ") {
				pairs += weight * at[where]
				at[where]++
			}
		}
	}
	return pairs
}

// TestHostsOfShards: of five nodes on three hosts no host has two replicas of a shard,
// also after a node has come back on another one.
func TestHostsOfShards(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := New()
		propose := proposer(t, m)
		propose(&shoalpb.Proposal{Birth: &shoalpb.Birth{ClusterId: "c", Version: 1, Shards: 6, Members: members(5)}})
		for round := range 2 {
			for i, host := range rapid.Permutation([]string{"a", "a", "b", "b", "c"}).Draw(t, "hosts") {
				propose(&shoalpb.Proposal{NodeUp: &shoalpb.NodeUp{Node: &shoalpb.NodeInfo{
					Node: fmt.Sprintf("node-%d", i), Disk: fmt.Sprintf("disk%d", i), Boot: uint64(round + 1), Version: 1, Host: host,
				}}})
			}
			settle(t, m, propose)
			for group := uint32(1); group <= m.Shards(); group++ {
				if nodes := nodesOf(m.Placement(group)); len(nodes) != Replicas || together(m, nodes) != 0 {
					t.Fatalf("shard %d is on %v", group, nodes)
				}
			}
		}
	})
}
