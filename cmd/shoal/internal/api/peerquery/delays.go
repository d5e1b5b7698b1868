package peerquery

import (
	"cmp"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/delays"
)

// maxDelays is how many delays a node names.
const maxDelays = 100

var _ = newList(list[string, delays.Delay]{
	path: "/api/v1/delays", params: []string{"client"}, question: "delays",
	query: func(p Params) string { return p.Client },
	local: (*Node).localDelays,
	finish: func(_ *Node, all []delays.Delay, _ byNode[[]delays.Delay]) []delays.Delay {
		slices.SortStableFunc(all, func(a, b delays.Delay) int { return cmp.Compare(b.Seconds, a.Seconds) })
		return all
	},
})

// localDelays returns the delays of a client at this node, or the longest of all for "".
func (n *Node) localDelays(client string) (list []delays.Delay) {
	var connection session.Sink
	if client != "" {
		connection = n.Cluster.Sink(client)
	}
	all := n.Broker.Delays(client, connection)
	for i := range all[:min(len(all), maxDelays)] {
		list = append(list, delays.Describe(&all[i], n.ID, n.Broker.Limits()))
	}
	return list
}
