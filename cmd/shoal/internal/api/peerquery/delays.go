package peerquery

import (
	"cmp"
	"context"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/delays"
)

// maxDelays is how many delays a node names.
const maxDelays = 100

// The query is a client, or "" for all.
var askDelays = newQuestion("delays", (*Node).localDelays)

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

// Delays implements admin.Delays.
func (n *Node) Delays(ctx context.Context, client string) ([]delays.Delay, error) {
	list, err := concat(askDelays.all(ctx, n, client))
	slices.SortStableFunc(list, func(a, b delays.Delay) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return list, err
}
