package kube

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/cluster/report"
)

// fewestReplicas is the lowest count that an operator can set.
const fewestReplicas = 3

// check returns why the remaining nodes cannot take over, or nil.
func (r *removal) check(v *view) error {
	if len(r.surplus(v)) == 0 {
		return nil
	}
	staying := slices.DeleteFunc(slices.Clone(v.Nodes), func(n report.NodeStatus) bool { i := r.ordinal(n.Node); return i < 0 || i >= r.keep })
	if len(staying) < v.ReplicaCount {
		advice := fmt.Sprint("keep at least ", v.ReplicaCount)
		if v.ReplicaCount > fewestReplicas && len(staying) >= fewestReplicas {
			advice += fmt.Sprintf(", or lower the replicas with `shoal cluster replicas --count %d`", fewestReplicas)
		}
		return fmt.Errorf("each shard has %d replicas, and only %d of the nodes would be left: %s", v.ReplicaCount, len(staying), advice)
	}
	room := map[string]uint64{}
	for _, n := range staying {
		if err := checkSound(n, v); err != nil {
			return err
		}
		free := v.statuses[n.Node].DiskFree
		room[n.Node] = free - min(free, r.reserve)
	}
	sizes, isLed := map[string]uint64{}, map[string]bool{}
	for _, s := range v.statuses {
		for _, g := range s.Groups {
			sizes[g.Group] = max(sizes[g.Group], max(g.FileBytes, uint64(g.Bytes))+g.BacklogBytes)
			isLed[g.Group] = isLed[g.Group] || g.State == "Leader"
		}
	}
	for _, p := range v.Placement {
		if !isLed[p.Group] {
			return fmt.Errorf("%s has no leader: see `shoal health`", p.Group)
		}
	}
	return checkRoom(v, sizes, room)
}

// checkSound returns why a node that stays cannot be relied on, or nil.
func checkSound(n report.NodeStatus, v *view) error {
	s, answers := v.statuses[n.Node]
	switch {
	case n.Drained:
		return fmt.Errorf("%s would stay, and is drained: run `shoal cluster undrain %[1]s`", n.Node)
	case !n.Up || !answers:
		return fmt.Errorf("%s would stay, and is down or does not answer: bring it back first", n.Node)
	case !s.Ready:
		return fmt.Errorf("%s would stay, and is not ready: %s", n.Node, s.Reason)
	}
	for _, g := range s.Groups {
		if g.AwaitedFiles > 0 {
			return fmt.Errorf("%s has damaged files of %s, and a node that would go may have the last good copy: see `shoal health`", n.Node, g.Group)
		}
	}
	return nil
}

// checkRoom gives each replica that has to move to the node with the most room, the largest first.
// room has the nodes that stay, and is used up.
func checkRoom(v *view, sizes, room map[string]uint64) error {
	shards := slices.Clone(v.Placement)
	slices.SortStableFunc(shards, func(a, b report.PlacementStatus) int { return cmp.Compare(sizes[b.Group], sizes[a.Group]) })
	for _, p := range shards {
		takers := slices.DeleteFunc(slices.Sorted(maps.Keys(room)), func(node string) bool { return slices.Contains(holders(p), node) })
		slices.SortStableFunc(takers, func(a, b string) int { return cmp.Compare(room[b], room[a]) })
		placed := len(room) - len(takers)
		for _, node := range takers[:max(0, v.ReplicaCount-placed)] {
			if room[node] <= sizes[p.Group] {
				return fmt.Errorf("%s lacks disk space: %s needs %d MiB, and %d MiB would be left beyond the reserve of min-free-bytes. Grow the volumes first",
					node, p.Group, sizes[p.Group]>>20+1, room[node]>>20)
			}
			room[node] -= sizes[p.Group]
		}
	}
	return nil
}
