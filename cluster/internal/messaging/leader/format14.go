package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// updateBudgets14 is updateRoom for a cluster of format 14. It returns false if no replica's disk is known. The next round
// makes up for a proposal that has failed.
func (l *Lead) updateBudgets14(ctx context.Context, planner *capacity.Planner14) (known bool) {
	g := l.shard.replica
	var tails shard.DiskUsage
	var histories shard.HistoryUsage
	var isMoving bool
	read := func(m *Machine) { tails, histories, isMoving = m.DiskUsage(), m.HistoryUsage(), m.QueueUsage().Moving }

	disks := l.disks.ofReplicas(ctx, g.ID(), Space(g).Used == 0)
	g.Read(read)
	want, outlook := planner.Next(Space(g), disks, tails.Budget, isMoving)
	if known = outlook != nil; known {
		l.diskOutlook.Store(outlook)
	}
	if want != nil {
		_ = l.shard.commit(ctx, &shoalpb.Proposal{DiskBudget: want})
	}
	if len(histories.Spools) > 0 {
		disks = l.disks.ofReplicas(ctx, g.ID(), false)
		if bytes := capacity.HistoryBudget14(Space(g), disks, histories.Budget); bytes != 0 {
			_ = l.shard.commit(ctx, &shoalpb.Proposal{HistoryBudget: &shoalpb.HistoryBudget{Bytes: bytes}})
		}
	}
	return known
}
