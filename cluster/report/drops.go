package report

import (
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ShardDrops has the messages that a shard has lost.
type ShardDrops struct {
	Shard    string
	ByReason map[string]uint64
	// History has at least the last hour. Its rows are read only.
	History []*shoalpb.LossRow
}

// Drops returns the counters behind the metrics of dropped messages: those between nodes by reason, and those of
// the shards that this node leads.
func (n *Reporter) Drops() (betweenNodes map[string]uint64, shards []ShardDrops) {
	for _, g := range leader.Replicas(n.replicas) {
		if g.Leads() {
			g.Read(func(m *leader.Machine) { shards = append(shards, ShardDrops{g.Name(), m.Losses(), m.LossHistory()}) })
		}
	}
	return countsByLabel(n.links.Dropped), shards
}

// ShardNames returns the names of all shards of the cluster.
func (n *Reporter) ShardNames() (names []string) {
	for i := range n.view.Shards() {
		names = append(names, shoalpb.GroupName(uint32(i+1)))
	}
	return names
}
