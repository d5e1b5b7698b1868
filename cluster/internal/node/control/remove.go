package control

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
)

// groupsOn returns the groups that have a replica on a node: the directory, and the shards
// whose placement names the node.
func groupsOn(g routing.Replica, node string) []uint32 {
	groups := []uint32{0}
	g.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			if slices.ContainsFunc(d.Placed(id).Homes(), func(home string) bool { return raftgroup.NodeOf(home) == node }) {
				groups = append(groups, id)
			}
		}
	})
	return groups
}
