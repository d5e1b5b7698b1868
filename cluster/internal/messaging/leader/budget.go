package leader

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// runBudget proposes the shard's part of the limit for all queues, as package capacity plans it. Apply cannot look at other shards.
func (l *Lead) runBudget(ctx context.Context) {
	var planner capacity.MemoryPlanner
	for ctx.Err() == nil {
		var own capacity.Memory
		total, hasOwners := l.shard.config.maxQueued(), l.shard.view.Features().Stops
		l.shard.replica.Read(func(m *Machine) {
			own = memoryOf(m)
			if own.Total = total; hasOwners && own.Borrows() {
				own.Owners = m.LargestOwners()
			}
		})
		every := budgetIdleInterval
		var others capacity.OtherShards
		if own.Borrows() {
			every, others = budgetBusyInterval, l.usage.others(ctx, l.shard.replica.ID())
		}
		want := planner.Next(own, others)
		low := l.budgetLow
		if want == nil && own.IsNearBudget() {
			low = nil
		}
		// A proposal that has failed is not repeated: it may have been applied, and would reclaim twice.
		if want != nil && l.shard.commit(ctx, &shoalpb.Proposal{Budget: want}) == nil && planner.HasMore() {
			continue
		}
		select {
		case <-low:
		case <-task.NextBeat(every):
		case <-ctx.Done():
		}
	}
}

// memoryOf leaves out Total, which is in the node's configuration.
func memoryOf(m *Machine) capacity.Memory {
	usage := m.QueueUsage()
	return capacity.Memory{Part: m.Limits().Queued, Used: usage.Used, Budget: usage.Budget, IsMoving: usage.Moving, OwnerBudgets: usage.OwnerBudgets}
}
