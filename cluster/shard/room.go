package shard

import (
	"cmp"
	"math"

	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides how much of the limit for all queues a queue may use.
//
// Limits.Queued is the shard's part of the cluster's limit. From stream.FormatFlow on, the leader may replace it by a
// budget, which depends on what the other shards use. A queue may always fill its own room, whatever the others
// have. Beyond it, it has a share of what is free of the budget. Beyond that, see debt.go.

// queueBudget returns how many entries all queues may have.
func (q *queues) queueBudget() uint64 { return cmp.Or(q.budget, q.bounds.Queued) }

// ownRoom returns how many entries each queue may have whatever the others have.
func (q *queues) ownRoom() int {
	all := max(q.bounds.Queued/roomsPart, min(q.bounds.Queued, fewRooms))
	return int(min(max(all/uint64(max(q.book.Total().Sessions, 1)), leastRoom), mostRoom))
}

// room returns the own room of s, where every queue has common.
func (s *session) room(common int) int {
	if s.extra == nil || s.extra.limits == nil {
		return common
	}
	return max(common, s.extra.limits.reserved)
}

// isCrowded reports whether the queues have nearly used up the budget.
func (q *queues) isCrowded() bool {
	budget := q.queueBudget()
	return q.book.Total().Entries() >= budget-budget/8
}

// shareRoom returns how many more entries of what is free a queue of p may get that has own entries.
func (q *queues) shareRoom(p *quota.Payer, own int) int {
	if q.format >= stream.FormatFlow {
		return int(q.book.BudgetRoom(q.queueBudget(), p, own, maxLimit))
	}
	return int(q.book.QueueRoom(q.bounds.Queued, p, own, maxLimit, q.format >= stream.FormatCharges))
}

// mayQueue reports whether the queue of s may grow at no other queue's cost.
func (q *queues) mayQueue(s *session) bool { return q.queueRoom(s) > 0 }

// queueRoom returns how many more entries the queue of s may get at no other queue's cost. A connected client always
// gets enough room for the messages that are in flight to it.
func (q *queues) queueRoom(s *session) int {
	if q.format < stream.FormatPayers {
		return math.MaxInt
	}
	own, weight := s.queue.Len(), s.queue.Len()
	if q.format >= stream.FormatCharges {
		weight += s.queue.Heavy()
	}
	always := 0
	if s.attached() {
		always = queue.MinSendable
		if q.format >= stream.FormatFastClients {
			always = max(always, min(int(s.window), queue.MaxSendable))
		}
	}
	if q.format >= stream.FormatFlow {
		own, always = weight, max(always, s.room(q.ownRoom()))
	}
	return max(q.shareRoom(q.payerOf(s), own), always-weight)
}

// usable returns how much of a budget a single queue may take.
func usable(budget uint64) uint64 { return budget - budget/16 }

// setBudget applies what the leader has found out about the other shards.
func (q *queues) setBudget(c *shoalpb.Budget) {
	if q.format < stream.FormatFlow {
		return
	}
	q.budget = c.Queued
	excess := quota.Free(q.book.Total().Entries(), usable(q.queueBudget())+q.debt)
	q.debt += min(c.Reclaim, excess)
	q.payDebt()
}

// tellBudgetLow lets the leader raise the budget before it is used up.
func (q *queues) tellBudgetLow() {
	if budget := q.queueBudget(); q.eff != nil && q.book.Total().Entries() > budget-budget/4 {
		q.eff.BudgetLow = true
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
func (u QueueUsage) Excess(budget uint64) uint64 { return quota.Free(u.Used, usable(budget)) }

// Left returns about how many more entries the queues could get with a budget.
func (u QueueUsage) Left(budget uint64) uint64 { return quota.Free(usable(budget), u.Used) }

// QueueUsage returns how much of the limit for all queues the shard uses.
func (r *registry) QueueUsage() QueueUsage {
	return QueueUsage{
		Used: quota.Free(r.book.Total().Entries(), r.debt), Budget: r.queues.queueBudget(), Moving: r.paused != 0 || r.loading != nil,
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
func (r *registry) QueueLevels(after string, yield func(QueueLevel)) (place string, more bool) {
	left := sessionScan
	r.listed.From(after, func(s *session) bool {
		if s.client == after {
			return true
		}
		if more = left == 0; more {
			return false
		}
		left--
		place = s.client
		if s.durable && unsent(s) > 0 {
			l := r.queues.limitsOf(s)
			yield(QueueLevel{s.client, s.queue.Len(), l.messages, s.queue.Bytes(), l.bytes})
		}
		return true
	})
	return place, more
}

// unsent returns how many entries of s were never sent.
func unsent(s *session) int {
	sent, _ := s.queue.Sent()
	return s.queue.Len() - sent
}
