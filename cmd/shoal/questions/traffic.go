package questions

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/admin"
)

var askTraffic = newQuestion("traffic", (*Node).localTraffic)

// Traffic implements admin.Traffic.
func (n *Node) Traffic(ctx context.Context) []admin.TrafficReading {
	readings, err := askTraffic.all(ctx, n, none{})
	if err == nil {
		return readings.list()
	}
	// An older node tells the same in two answers that cost more.
	latencies, _ := n.Latencies(ctx)
	var list []admin.TrafficReading
	for _, m := range n.Cluster.Overview(ctx).Members {
		if m.Figures != nil {
			own := slices.DeleteFunc(slices.Clone(latencies), func(l admin.Latency) bool { return l.Node != m.Node })
			list = append(list, admin.TrafficReading{Node: m.Node, Figures: m.Figures, Latencies: own})
		}
	}
	return list
}

func (n *Node) localTraffic(none) admin.TrafficReading {
	return admin.TrafficReading{Node: n.ID, Figures: n.Broker.Figures(), Latencies: n.localLatencies(none{})}
}
