package peerquery

import (
	"context"
	"sync"

	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/health"
)

var _ = newReport("/api/v1/differences", func(n *Node, ctx context.Context, _ Params) (health.Comparison, error) {
	return n.Compare(ctx), nil
})

var askCommonSettings = newQuestion("common-settings", func(n *Node, _ none) health.Settings { return n.CommonSettings() })

// Compare compares the users, rules, tokens and limits of the nodes. It asks each node by itself, to say why one has no report.
func (n *Node) Compare(ctx context.Context) health.Comparison {
	nodes := n.Cluster.Status().Nodes
	answers, errs := make([]health.Settings, len(nodes)), make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, x := range nodes {
		if x.Up {
			asking.Go(func() { answers[i], errs[i] = askCommonSettings.one(ctx, n, x.Node, none{}) })
		}
	}
	asking.Wait()
	reports, skipped := map[string]health.Settings{}, []health.NotCompared{}
	for i, x := range nodes {
		switch {
		case errs[i] != nil:
			skipped = append(skipped, health.NotCompared{Node: x.Node, Reason: "it does not answer"})
		case x.Up:
			reports[x.Node] = answers[i]
		}
	}
	return health.Comparison{Differences: health.CompareSettings(reports), NotCompared: skipped}
}
