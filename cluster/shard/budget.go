package shard

import (
	"cmp"
	"math"

	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides how much of the limit for all queues one queue may use.
//
// Limits.Queued is this shard's part of the cluster's limit. Since format 13 the leader may replace it
// with a budget, which depends on what the other shards use. Every queue has a guaranteed room,
// whatever the others hold. Beyond that it gets a fair share of the free budget. budget_debt.go says
// what happens when both are used up.

// queueBudget returns how many entries all queues may have.
func (m *machine) queueBudget() uint64 { return cmp.Or(m.budget, m.limits.Queued) }

// guaranteedRoom returns how many entries every queue may have, whatever the others hold.
func (m *machine) guaranteedRoom() int {
	all := max(m.limits.Queued/guaranteedDivisor, min(m.limits.Queued, minGuaranteedTotal))
	return int(min(max(all/uint64(max(m.quotas.Total().Sessions, 1)), minGuaranteedRoom), maxGuaranteedRoom))
}

// reservedRoom returns the guaranteed room of s: common, or more if the session's limits reserve more.
func (s *session) reservedRoom(common int) int {
	if s.extra == nil || s.extra.limits == nil {
		return common
	}
	return max(common, s.extra.limits.reserved)
}

// isBudgetNearlyFull reports whether the queues have nearly used up the budget.
func (m *machine) isBudgetNearlyFull() bool {
	budget := m.queueBudget()
	return m.quotas.Total().Entries() >= budget-budget/8
}

// fairShareRoom returns how much of the free budget a queue may still take. The queue belongs to p and
// has own entries.
func (m *machine) fairShareRoom(p *quota.Payer, own int) int {
	if m.rules.SharedBudget {
		return int(m.quotas.BudgetRoom(m.queueBudget(), p, own, maxLimit))
	}
	return int(m.quotas.QueueRoom(m.limits.Queued, p, own, maxLimit, true))
}

// mayQueue reports whether the queue of s may grow without making another queue drop a message.
func (m *machine) mayQueue(s *session) bool { return m.queueRoom(s) > 0 }

// queueRoom returns by how many entries the queue of s may grow without making another queue drop a
// message.
func (m *machine) queueRoom(s *session) int {
	if s.tail() != nil {
		return m.tailRoom(s)
	}
	return m.memoryRoom(s)
}

// weight returns how many entries of the limit for all queues s is charged for.
func (s *session) weight() int { return s.queue.Len() + s.queue.Heavy() + s.tail().inQuota() }

// memoryRoom is queueRoom by the limit for all queues alone. A connected client always has room for the messages in
// flight to it.
func (m *machine) memoryRoom(s *session) int {
	if !m.rules.TotalQueueLimit {
		return math.MaxInt
	}
	own, weight := s.queue.Len(), s.weight()
	guaranteed := 0
	if s.attached() {
		guaranteed = max(queue.MinSendable, min(int(s.window), queue.MaxSendable))
	}
	if m.rules.SharedBudget {
		own, guaranteed = weight, max(guaranteed, s.reservedRoom(m.guaranteedRoom()))
	}
	return max(m.fairShareRoom(m.payerOf(s), own), guaranteed-weight)
}

// usableBudget returns how much of a budget a single queue may take.
func usableBudget(budget uint64) uint64 { return budget - budget/16 }

// applyBudget sets the budget that the leader has computed from the use of all shards. If other shards
// need room, it adds debt.
func (m *machine) applyBudget(c *shoalpb.Budget) {
	if !m.rules.SharedBudget {
		return
	}
	m.budget = c.Queued
	if m.spillsFreely() { // its queues stop growing in memory, and so do those of the other shards
		return
	}
	excess := quota.Free(m.quotas.Total().Entries(), usableBudget(m.queueBudget())+m.debt)
	m.debt += min(c.Reclaim, excess)
	m.payDebt()
}

// spillsFreely reports whether the queues that reach the limit for all queues can expect a tail.
func (m *machine) spillsFreely() bool {
	x := &m.tails
	return x.sizes.headMessages > 0 && !m.limits.QueuedCountsTails && 2*uint64(len(x.list)) < x.sizes.tails && x.total.bytes < x.budget
}

// notifyBudgetLow tells the leader when three quarters of the budget are used, so that it can raise the
// budget in time.
func (m *machine) notifyBudgetLow() {
	if budget := m.queueBudget(); m.eff != nil && m.quotas.Total().Entries() > budget-budget/4 {
		m.eff.BudgetLow = true
	}
}

// QueueUsage says how much of the limit for all queues a shard uses, in entries.
type QueueUsage struct {
	// Used is what the queues are charged for, minus the debt. Budget is what they may have.
	Used, Budget uint64
	// Moving: a transfer or the load of a backup is under way, so sessions may count in two shards.
	Moving bool
}

// Excess returns how many entries the shard would drop at most if its budget were lowered to budget.
func (u QueueUsage) Excess(budget uint64) uint64 { return quota.Free(u.Used, usableBudget(budget)) }

// Left returns about how many more entries the queues could get with a budget.
func (u QueueUsage) Left(budget uint64) uint64 { return quota.Free(usableBudget(budget), u.Used) }

// QueueUsage returns how much of the limit for all queues the shard uses.
func (m *machine) QueueUsage() QueueUsage {
	return QueueUsage{
		Used: quota.Free(m.quotas.Total().Entries(), m.debt), Budget: m.queueBudget(), Moving: m.isPaused() || m.sessions.loading != nil,
	}
}
