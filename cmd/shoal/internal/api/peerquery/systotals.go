package peerquery

import (
	"context"

	"github.com/shoalmq/shoal/broker/sys"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/systotals"
)

var askSysTotals = newQuestion("sys-totals", func(n *Node, t systotals.Totals) systotals.Totals { return n.SysTotals.Merge(t) })

// CarrySysTotals keeps the counters of a survey for $SYS from falling.
func (n *Node) CarrySysTotals(ctx context.Context, c *sys.Cluster) {
	n.SysTotals.Carry(c, func(t systotals.Totals) ([]systotals.Totals, error) {
		answers, err := askSysTotals.all(ctx, n, t)
		return answers.list(), err
	})
}
