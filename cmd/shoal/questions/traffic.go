package questions

import (
	"context"
	"slices"
	"sync"
	"time"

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
	return admin.TrafficReading{Node: n.ID, Figures: n.Broker.Figures(), Latencies: n.latencies.get(n.localLatencies)}
}

// latencyCache lets a node gather its metrics once in each admin.TrafficInterval, however many nodes ask for
// its traffic. Safe for concurrent use.
type latencyCache struct {
	mu   sync.Mutex
	at   time.Time
	list []admin.Latency
}

func (c *latencyCache) get(gather func(none) []admin.Latency) []admin.Latency {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > admin.TrafficInterval*9/10 {
		c.at, c.list = time.Now(), gather(none{})
	}
	return c.list
}
