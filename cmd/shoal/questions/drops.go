package questions

import (
	"context"

	"github.com/shoalmq/shoal/cmd/shoal/admin"
)

// dropMetrics are the metrics that count lost messages: see docs/monitoring.md. The values are
// those of admin.Drop.Where; for shards, the metric's label group has that value.
var dropMetrics = map[string]string{
	"shoal_messages_dropped_total":         "client",
	"shoal_cluster_messages_dropped_total": "cluster",
	"shoal_shard_messages_dropped_total":   "",
}

var askDrops = newQuestion("drops", (*Node).localDrops)

// Drops implements admin.Diagnostics.
func (n *Node) Drops(ctx context.Context) ([]admin.Drop, error) {
	return concat(askDrops.all(ctx, n, none{}))
}

// localDrops reads the metrics of lost messages, so that the API and Prometheus agree.
func (n *Node) localDrops(none) []admin.Drop {
	list := []admin.Drop{}
	families, _ := n.Metrics.Gather() // what can be read; /metrics reports errors
	for _, family := range families {
		where, ok := dropMetrics[family.GetName()]
		if !ok {
			continue
		}
		for _, m := range family.GetMetric() {
			x := admin.Drop{Node: n.ID, Where: where, Messages: uint64(m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetUntyped().GetValue())}
			for _, l := range m.GetLabel() {
				switch l.GetName() {
				case "reason":
					x.Reason = l.GetValue()
				case "group":
					x.Where = l.GetValue()
				}
			}
			if x.Messages > 0 || where == "" { // a shard's first loss must differ from a shard that did not answer
				list = append(list, x)
			}
		}
	}
	return list
}
