package peerquery

import (
	"cmp"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

// maxDelays is how many delays a node names.
const maxDelays = 100

var _ = newList(list[string, health.Delay]{
	path: "/api/v1/delays", params: []string{"client"}, question: "delays",
	query: func(p Params) string { return p.Client },
	local: (*Node).localDelays,
	finish: func(_ *Node, all []health.Delay, _ byNode[[]health.Delay]) []health.Delay {
		slices.SortStableFunc(all, func(a, b health.Delay) int { return cmp.Compare(b.Seconds, a.Seconds) })
		return all
	},
})

// localDelays returns the delays of a client at this node, or the longest of all for "".
func (n *Node) localDelays(client string) (list []health.Delay) {
	var connection session.Sink
	if client != "" {
		connection = n.Cluster.Sink(client)
	}
	all := n.Broker.Delays(client, connection)
	for i := range all[:min(len(all), maxDelays)] {
		list = append(list, health.DescribeDelay(&all[i], n.ID, n.Broker.Limits()))
	}
	return list
}
