package peerquery

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/losses"
)

var _ = newReport("/api/v1/drops", func(n *Node, ctx context.Context, _ Params) (report.Page[types.Drop], error) {
	totals, missing, err := n.Losses.Refresh(ctx)
	page := report.Page[types.Drop]{Items: []types.Drop{}, Missing: missing}
	for _, t := range totals {
		page.Items = append(page.Items, types.Drop(t))
	}
	return page, err
})

var askLosses = newQuestion("losses", (*Node).localLosses)

type lossesQuery struct{ WithPast bool }

// ReadLosses is for losses.Ledger.Read.
func (n *Node) ReadLosses(ctx context.Context, withPast bool) (sources []losses.Source, missing []string, err error) {
	sources, err = concat(askLosses.all(ctx, n, lossesQuery{withPast}))
	return sources, slices.DeleteFunc(n.Cluster.Reporter.ShardNames(), func(shard string) bool {
		return slices.ContainsFunc(sources, func(s losses.Source) bool { return s.Where == shard })
	}), err
}

func (n *Node) localLosses(q lossesQuery) []losses.Source {
	sources := n.lossSources(q.WithPast)
	for _, s := range sources {
		maps.DeleteFunc(s.Counts, func(_ string, count uint64) bool { return count == 0 })
	}
	return sources
}

// lossSources reads the counters behind the metrics of dropped messages, so that the API and Prometheus agree.
func (n *Node) lossSources(withPast bool) (sources []losses.Source) {
	toClients, _ := n.Broker.Failures()
	betweenNodes, shards := n.Cluster.Reporter.Drops()
	for _, s := range []losses.Source{{Where: "client", Counts: toClients}, {Where: "cluster", Counts: betweenNodes}} {
		if s.Node, s.Run = n.ID, n.Started.UnixNano(); withPast {
			s.Past = n.Losses.PastOf(s)
		}
		sources = append(sources, s)
	}
	for _, shard := range shards {
		s := losses.Source{Node: n.ID, Where: shard.Shard, Counts: shard.ByReason}
		if withPast {
			for _, row := range shard.History {
				s.Past = append(s.Past, losses.PastLoss{Ago: time.Since(time.UnixMilli(int64(row.WallMs))), Reason: row.Reason, Messages: row.Messages})
			}
		}
		sources = append(sources, s)
	}
	return sources
}
