package peerquery

import (
	"context"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cmd/shoal/internal/histories/readings"
	shoalpb "github.com/shoalmq/shoal/proto"
)

var askReadings = newQuestion("readings", func(n *Node, p readings.Part) readings.Answer { return n.Readings.List(p) })

// HistoryLeaders implements readings.Cluster.
type HistoryLeaders struct{ Node *Node }

// Histories implements readings.Cluster.
func (h HistoryLeaders) Histories(ctx context.Context) (cluster.Page[*shoalpb.HistoryInfo], error) {
	return h.Node.Cluster.Inventory.Histories(ctx)
}

// Readings is Ask without the sign of whether the node's values are exact.
//
// Deprecated: Use Ask.
func (h HistoryLeaders) Readings(ctx context.Context, node string, p readings.Part) (readings.List, error) {
	a, err := h.Ask(ctx, node, p)
	return a.List, err
}

// Ask implements readings.Cluster.
func (h HistoryLeaders) Ask(ctx context.Context, node string, p readings.Part) (readings.Answer, error) {
	return askIfUp(ctx, askReadings, h.Node, node, p)
}
