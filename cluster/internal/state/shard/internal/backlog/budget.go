package backlog

import (
	"cmp"
	"math"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides how much of the limit for all queues one queue may use.
//
// ShardLimits.Queued is this shard's part of the cluster's limit. The leader may replace it with a budget, which depends on
// what the other shards use. Every queue has a guaranteed room, whatever the others hold. Beyond that it gets a fair share
// of the free budget. budget_debt.go says what happens when both are used up.

// queueBudget returns how many entries all queues may have.
func (st *Store) queueBudget() uint64 { return cmp.Or(st.budget, st.limits.Queued) }

// Usage returns how many entries the queues are charged for, minus the debt, and how many they may have.
func (st *Store) Usage() (used, budget uint64) {
	return quota.Free(st.quotas.Total().Entries(), st.debt), st.queueBudget()
}

// IsBudgetLow reports whether so much of the budget is used that the leader should raise it before a queue is full.
func (st *Store) IsBudgetLow() bool {
	budget := st.queueBudget()
	if st.limitsOwners() {
		return st.quotas.Total().Entries() > budget/2+budget/8
	}
	return st.quotas.Total().Entries() > budget-budget/4
}

// limitsOwners reports whether queues that never evict must leave much of the budget to others. Unless tails count, the others
// can continue in a tail.
func (st *Store) limitsOwners() bool {
	return st.rules.OwnersLeaveMemory && st.limits.QueuedCountsTails
}

// Usable returns how much of a budget a single queue may take.
func Usable(budget uint64) uint64 { return capacity.LimitFor(budget) }

// guaranteedRoom returns how many entries every queue may have, whatever the others hold.
func (st *Store) guaranteedRoom() int {
	all := max(st.limits.Queued/guaranteedDivisor, min(st.limits.Queued, MinGuaranteedTotal))
	return int(min(max(all/uint64(max(st.quotas.Total().Sessions, 1)), minGuaranteedRoom), MaxGuaranteedRoom))
}

// reservedRoom returns the guaranteed room of q: common, or more if the session's limits reserve more.
func (q *Queue) reservedRoom(common int) int { return max(common, q.own().reserved) }

// isBudgetNearlyFull reports whether the queues have nearly used up the budget.
func (st *Store) isBudgetNearlyFull() bool {
	budget := st.queueBudget()
	return st.quotas.Total().Entries() >= budget-budget/8
}

// HasShare reports whether an empty queue of a user would get some of the free budget.
func (st *Store) HasShare(p *quota.Payer) bool { return st.fairShareRoom(p, 0) > 0 }

// fairShareRoom returns how much of the free budget a queue may still take. The queue belongs to p and has own entries.
func (st *Store) fairShareRoom(p *quota.Payer, own int) int {
	if st.rules.SharedBudget {
		return int(st.quotas.BudgetRoom(st.queueBudget(), p, own, MaxLimit))
	}
	return int(st.quotas.QueueRoom(st.limits.Queued, p, own, MaxLimit, true))
}

// Room returns by how many entries a queue may grow without making another queue drop a message.
func (st *Store) Room(h Handle) int {
	if h.tail() != nil {
		return st.tailRoom(h)
	}
	if st.headLacksDisk(h, 0) {
		return 0
	}
	return st.memoryRoom(h)
}

// weight returns how many entries of the limit for all queues a queue is charged for.
func (h Handle) weight() int {
	return h.head.Len() - h.lightLen() + h.head.Heavy() + h.tail().inQuota()
}

// memoryRoom is Room by the limit for all queues alone. A connected client always has room for the messages in flight to it.
func (st *Store) memoryRoom(h Handle) int {
	if !st.rules.TotalQueueLimit {
		return math.MaxInt
	}
	own, weight := h.head.Len(), h.weight()
	guaranteed := 0
	if h.Attached {
		guaranteed = max(queue.MinSendable, min(int(h.window), queue.MaxSendable))
	}
	if st.rules.SharedBudget {
		own, guaranteed = weight, max(guaranteed, h.reservedRoom(st.guaranteedRoom()))
	}
	owner := st.payerOf(h.Queue)
	share := st.fairShareRoom(owner, own)
	if st.limitsOwners() && !h.evicts() {
		free := quota.Free(st.queueBudget(), st.quotas.Total().Entries())
		share = int(min(uint64(share), capacity.Growth(free, owner.Entries(), uint64(own))))
	}
	return max(min(share, st.ownerRoom(h)), guaranteed-weight)
}

// ownerRoom returns by how many entries the owner of a queue may grow in this shard, for what it has in all shards.
func (st *Store) ownerRoom(h Handle) int {
	for _, o := range st.ownerBudgets {
		if owner := st.payerOf(h.Queue); o.Owner == owner.User && !h.evicts() {
			return int(min(quota.Free(o.Entries, owner.Entries()), MaxLimit))
		}
	}
	return math.MaxInt
}

// OwnerBudgets returns those of the last Budget. They are read only.
func (st *Store) OwnerBudgets() []*shoalpb.OwnerEntries { return st.ownerBudgets }

// SetBudget sets the budget that the leader has computed from the use of all shards. If other shards need room, it adds
// debt. It reports whether PayDebt must follow.
func (st *Store) SetBudget(c *shoalpb.Budget) (pays bool) {
	if !st.rules.SharedBudget {
		return false
	}
	st.budget, st.ownerBudgets = c.Queued, c.Owners
	if st.spillsFreely() { // its queues stop growing in memory, and so do those of the other shards
		return false
	}
	excess := quota.Free(st.quotas.Total().Entries(), Usable(st.queueBudget())+st.debt)
	st.debt += min(c.Reclaim, excess)
	return true
}

// spillsFreely reports whether the queues that reach the limit for all queues can expect a tail.
func (st *Store) spillsFreely() bool {
	x := &st.tails
	return x.sizes.headMessages > 0 && !st.limits.QueuedCountsTails && 2*uint64(len(x.list)) < x.sizes.tails &&
		(st.HasQuotas() || x.total.bytes < x.budget)
}
