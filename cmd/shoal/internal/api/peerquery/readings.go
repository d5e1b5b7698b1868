package peerquery

import (
	"context"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var askReadings = newQuestion("readings", func(n *Node, p readings.Part) readings.Answer { return n.Readings.List(p) })

// HistoryLeaders implements readings.Cluster.
type HistoryLeaders struct{ Node *Node }

// Histories implements readings.Cluster.
func (h HistoryLeaders) Histories(ctx context.Context) (report.Page[*shoalpb.HistoryInfo], error) {
	return h.Node.Cluster.Inventory.Histories(ctx)
}

// Ask implements readings.Cluster.
func (h HistoryLeaders) Ask(ctx context.Context, node string, p readings.Part) (readings.Answer, error) {
	return askIfUp(ctx, askReadings, h.Node, node, p)
}
