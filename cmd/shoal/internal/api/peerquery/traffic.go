package peerquery

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api"
)

var askTraffic = newQuestion("traffic", (*Node).localTraffic)

// Traffic implements admin.Traffic.
func (n *Node) Traffic(ctx context.Context) []api.TrafficReading {
	readings, err := askTraffic.all(ctx, n, none{})
	if err == nil {
		return readings.list()
	}
	// An older node tells the same in two answers that cost more.
	latencies, _ := n.Latencies(ctx)
	var list []api.TrafficReading
	for _, m := range n.Cluster.Overview(ctx).Members {
		if m.Figures != nil {
			own := slices.DeleteFunc(slices.Clone(latencies), func(l api.Latency) bool { return l.Node != m.Node })
			list = append(list, api.TrafficReading{Node: m.Node, Figures: m.Figures, Latencies: own})
		}
	}
	return list
}

func (n *Node) localTraffic(none) api.TrafficReading {
	return api.TrafficReading{Node: n.ID, Figures: n.Broker.Figures(), Latencies: n.localLatencies(none{})}
}
