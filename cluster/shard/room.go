package shard

import (
	"cmp"
	"math"

	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides how much of the limit for all queues a queue may use.
//
// Limits.Queued is the shard's part of the cluster's limit. Since format 13, the leader may replace it by a
// budget, which depends on what the other shards use. A queue may always fill its own room, whatever the others
// have. Beyond it, it has a share of what is free of the budget. Beyond that, see debt.go.

// queueBudget returns how many entries all queues may have.
func (m *machine) queueBudget() uint64 { return cmp.Or(m.budget, m.limits.Queued) }

// guaranteedRoom returns how many entries each queue may have whatever the others have.
func (m *machine) guaranteedRoom() int {
	all := max(m.limits.Queued/guaranteedDivisor, min(m.limits.Queued, minGuaranteedTotal))
	return int(min(max(all/uint64(max(m.quotas.Total().Sessions, 1)), minGuaranteedRoom), maxGuaranteedRoom))
}

// reservedRoom returns the own room of s, where every queue has common.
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

// fairShareRoom returns how many more entries of what is free a queue of p may get that has own entries.
func (m *machine) fairShareRoom(p *quota.Payer, own int) int {
	if m.hasFormat13() {
		return int(m.quotas.BudgetRoom(m.queueBudget(), p, own, maxLimit))
	}
	return int(m.quotas.QueueRoom(m.limits.Queued, p, own, maxLimit, true))
}

// mayQueue reports whether the queue of s may grow at no other queue's cost.
func (m *machine) mayQueue(s *session) bool { return m.queueRoom(s) > 0 }

// queueRoom returns how many more entries the queue of s may get at no other queue's cost. A connected client always
// gets enough room for the messages that are in flight to it.
func (m *machine) queueRoom(s *session) int {
	if m.isFormat1() {
		return math.MaxInt
	}
	own, weight := s.queue.Len(), s.queue.Len()+s.queue.Heavy()
	guaranteed := 0
	if s.attached() {
		guaranteed = max(queue.MinSendable, min(int(s.window), queue.MaxSendable))
	}
	if m.hasFormat13() {
		own, guaranteed = weight, max(guaranteed, s.reservedRoom(m.guaranteedRoom()))
	}
	return max(m.fairShareRoom(m.payerOf(s), own), guaranteed-weight)
}

// usableBudget returns how much of a budget a single queue may take.
func usableBudget(budget uint64) uint64 { return budget - budget/16 }

// applyBudget applies what the leader has found out about the other shards.
func (m *machine) applyBudget(c *shoalpb.Budget) {
	if !m.hasFormat13() {
		return
	}
	m.budget = c.Queued
	excess := quota.Free(m.quotas.Total().Entries(), usableBudget(m.queueBudget())+m.debt)
	m.debt += min(c.Reclaim, excess)
	m.payDebt()
}

// notifyBudgetLow lets the leader raise the budget before it is used up.
func (m *machine) notifyBudgetLow() {
	if budget := m.queueBudget(); m.eff != nil && m.quotas.Total().Entries() > budget-budget/4 {
		m.eff.BudgetLow = true
	}
}

// QueueUsage says how much of the limit for all queues a shard uses, in entries.
type QueueUsage struct {
	// Used is what the queues count for, without what they are about to lose. Budget is what they may have.
	Used, Budget uint64
	// Moving: sessions come from another shard or from a backup, or leave. They may count twice.
	Moving bool
}

// Excess returns how many entries a Budget would reclaim at most that leaves the shard budget entries.
func (u QueueUsage) Excess(budget uint64) uint64 { return quota.Free(u.Used, usableBudget(budget)) }

// Left returns about how many more entries the queues could get with a budget.
func (u QueueUsage) Left(budget uint64) uint64 { return quota.Free(usableBudget(budget), u.Used) }

// QueueUsage returns how much of the limit for all queues the shard uses.
func (m *machine) QueueUsage() QueueUsage {
	return QueueUsage{
		Used: quota.Free(m.quotas.Total().Entries(), m.debt), Budget: m.queueBudget(), Moving: m.pausedFor != 0 || m.sessions.loading != nil,
	}
}

// QueueLevel is how full the queue of a session is, by its own limits.
type QueueLevel struct {
	Client                string
	Messages, MaxMessages int
	Bytes, MaxBytes       int
}

// QueueLevels visits the queues with entries that cannot be sent yet. It reads a limited number of sessions, because
// apply waits meanwhile. If more is set, there are more sessions: call it again with place as after.
func (m *machine) QueueLevels(after string, yield func(QueueLevel)) (place string, more bool) {
	left := sessionScan
	m.sessions.sorted.From(after, func(s *session) bool {
		if s.client == after {
			return true
		}
		if more = left == 0; more {
			return false
		}
		left--
		place = s.client
		if s.durable && s.unsent() > 0 {
			l := m.limitsOf(s)
			yield(QueueLevel{s.client, s.queue.Len(), l.messages, s.queue.Bytes(), l.bytes})
		}
		return true
	})
	return place, more
}

// unsent returns how many entries of s were never sent.
func (s *session) unsent() int {
	sent, _ := s.queue.Sent()
	return s.queue.Len() - sent
}
