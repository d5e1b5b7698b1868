package leader

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runBudget lets the shard's queues use what other shards leave free of the cluster's limit, and gives it back when
// they need it. Apply cannot look at other shards, so the leader proposes a budget. It does not ask other shards while
// this one uses little of its own part.
func (l *Lead) runBudget(ctx context.Context) {
	var plan budgetPlan
	for ctx.Err() == nil {
		var own shard.QueueUsage
		var part uint64
		l.shard.replica.Read(func(m *Machine) { own, part = m.QueueUsage(), m.Limits().Queued })
		every, total := budgetIdleInterval, l.shard.config.maxQueued()
		var want *shoalpb.Budget
		switch {
		case !l.shard.hasFlow():
		case total > 0 && own.Used > part/4:
			every, want = budgetBusyInterval, plan.next(total, part, own, l.usage.others(ctx, l.shard.replica.ID()))
		default:
			if plan = (budgetPlan{}); own.Budget != part {
				want = &shoalpb.Budget{}
			}
		}
		low := l.budgetLow
		if want == nil && own.Used > own.Budget/2+own.Budget/8 { // there is no more to get
			low = nil
		}
		// A proposal that has failed is not repeated: it may have been applied, and would reclaim twice.
		if want != nil && l.shard.commit(ctx, &shoalpb.Proposal{Budget: want}) == nil && plan.toReclaim > 0 {
			continue
		}
		select {
		case <-low:
		case <-task.NextBeat(every):
		case <-ctx.Done():
		}
	}
}

// budgetPlan decides the budgets of one shard, one after the other.
type budgetPlan struct {
	before queueUsages
	// toReclaim is how many entries this shard has to give back, because other shards have grown.
	toReclaim uint64
}

// next returns the budget to propose, or nil to keep the present one. total is the cluster's limit, and part is the
// shard's equal part of it.
//
// The plan reclaims entries only for growth of other shards that it has seen, and not if this shard was far above its
// budget already. So a lower limit, a restore and a transfer delete nothing.
func (p *budgetPlan) next(total, part uint64, own shard.QueueUsage, others queueUsages) *shoalpb.Budget {
	// A shard borrows as it grows, so that a flood into all shards cannot take the whole limit in each.
	budget := min(maxBudget(total, part, others.known()), max(part, 2*own.Used))
	switch {
	case own.Moving:
		budget, others, p.toReclaim = max(budget, own.Budget), queueUsages{}, 0
	case !others.isComplete():
		budget, others = max(budget, own.Budget), p.before
	case own.Used <= own.Budget+p.toReclaim+part/4:
		p.toReclaim += others.growthSince(p.before)
	}
	p.before, p.toReclaim = others, min(p.toReclaim, own.Excess(budget))
	reclaim := min(p.toReclaim, maxReclaim)
	p.toReclaim -= reclaim
	if reclaim == 0 && max(budget, own.Budget)-min(budget, own.Budget) <= budget/128 {
		return nil
	}
	return &shoalpb.Budget{Queued: budget, Reclaim: reclaim}
}

// maxBudget returns how many entries a shard may have, given the usage of the others. The result exceeds the free entries
// by half a part at most, because a shard that has too much gives it back only with the policy drop-oldest.
func maxBudget(total, part uint64, others []uint64) uint64 {
	free := total
	for _, used := range others {
		free -= min(free, used)
	}
	return max(min(fairShare(total, others), free+part/2), 1)
}

// fairShare returns a shard's share of total. Others that use less than an equal part keep what they have, and the rest
// is divided equally.
func fairShare(total uint64, others []uint64) uint64 {
	takers := uint64(len(others) + 1)
	for _, used := range slices.Sorted(slices.Values(others)) {
		if used <= total/takers {
			total, takers = total-used, takers-1
		}
	}
	return total / takers
}
