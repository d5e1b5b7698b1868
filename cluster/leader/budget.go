package leader

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/cluster/shard"
	"github.com/shoalmq/shoal/cluster/stream"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// budgeter lets the shard's queues use what other shards leave free of the cluster's limit, and gives it back when
// these need it. Apply cannot look at other shards, so the budgeter proposes what it finds.
type budgeter struct {
	*core
	census *census
	low    task.Signal
}

func (c *Config) maxQueued() uint64 {
	if c.MaxQueued == nil {
		return 0
	}
	return c.MaxQueued()
}

// runBudget does not ask other shards while this one uses little of its own part.
func (l *budgeter) runBudget(ctx context.Context) {
	var plan budgetPlan
	for ctx.Err() == nil {
		var own shard.QueueUsage
		var part uint64
		l.g.Read(func(m *Machine) { own, part = m.QueueUsage(), m.Limits().Queued })
		every, total := budgetRest, l.c.maxQueued()
		var want *shoalpb.Budget
		switch {
		case l.view.Format() < stream.FormatFlow:
		case total > 0 && own.Used > part/4:
			every, want = budgetEvery, plan.next(total, part, own, l.census.without(ctx, l.g.ID()))
		default:
			if plan = (budgetPlan{}); own.Budget != part {
				want = &shoalpb.Budget{}
			}
		}
		low := l.low
		if want == nil && own.Used > own.Budget/2+own.Budget/8 { // there is no more to get
			low = nil
		}
		// A proposal that has failed is not repeated: it may have been applied, and would reclaim twice.
		if want != nil && l.commit(ctx, &shoalpb.Proposal{Budget: want}) == nil && plan.owed > 0 {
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
	before usages
	// owed is by how many entries other shards have grown at this one's cost.
	owed uint64
}

// next returns what to propose, nil for nothing. total is the cluster's limit, part the shard's equal part of it.
//
// Only growth that the plan has seen is reclaimed, and none from a shard that is above its budget anyway. So a lower
// limit, a restore and a transfer delete nothing.
func (p *budgetPlan) next(total, part uint64, own shard.QueueUsage, others usages) *shoalpb.Budget {
	// A shard borrows as it grows, so that a flood into all shards cannot take the whole limit in each.
	budget := min(mostBudget(total, part, others.known()), max(part, 2*own.Used))
	switch {
	case own.Moving:
		budget, others, p.owed = max(budget, own.Budget), usages{}, 0
	case !others.isComplete():
		budget, others = max(budget, own.Budget), p.before
	case own.Used <= own.Budget+p.owed+part/4:
		p.owed += others.growthSince(p.before)
	}
	p.before, p.owed = others, min(p.owed, own.Excess(budget))
	reclaim := min(p.owed, reclaimPage)
	p.owed -= reclaim
	if reclaim == 0 && max(budget, own.Budget)-min(budget, own.Budget) <= budget/128 {
		return nil
	}
	return &shoalpb.Budget{Queued: budget, Reclaim: reclaim}
}

// mostBudget returns how many entries a shard may have at most beside others. Shards that use less than it keep what they
// have, and the rest is divided equally. It exceeds what is free by half a part at most, because a shard that has too
// much gives it back only with the policy drop-oldest.
func mostBudget(total, part uint64, others []uint64) uint64 {
	free, rest, takers := total, total, uint64(len(others)+1)
	for _, used := range slices.Sorted(slices.Values(others)) {
		free -= min(free, used)
		if used <= rest/takers {
			rest, takers = rest-used, takers-1
		}
	}
	return max(min(rest/takers, free+part/2), 1)
}
