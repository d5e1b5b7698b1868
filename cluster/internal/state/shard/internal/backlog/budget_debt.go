package backlog

import (
	"iter"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides which queues drop messages when the limit for all queues is reached.
//
// A queue accepts a message within its guaranteed room even if the budget is used up, and if it drops its oldest messages
// also beyond that room. Each such message adds one to the shard's debt, which the longest queue pays by dropping its oldest
// message. Only new messages cause debt, here or in other shards (SetBudget). So lowering the limit deletes nothing by itself.

// creditFor decides about a new entry for a queue that has used up its fair share. credit: the queue accepts the entry
// although it has no room. owes: the entry adds to the debt. If the shard is far above its budget already, as after the
// limit was lowered, entries within the guaranteed room add no debt, so stored messages stay.
//
// heavy is the extra charge of the entry (queue.Ref.Heavy). A heavy entry gets no credit, because it could never be dropped
// once it is sent.
func (st *Store) creditFor(h Handle, heavy int) (credit, owes bool) {
	if !st.rules.SharedBudget || !st.isBudgetNearlyFull() || st.fairShareRoom(st.payerOf(h.Queue), h.weight()) > 0 {
		return false, false
	}
	credit = heavy == 0 && h.evicts() && st.memoryRoom(h) <= 0
	if !credit && !st.limits.QueuedCountsTails && st.mayStartTail(h) { // it will spill at the end of its guaranteed room
		return false, false
	}
	// In normal operation the budget is exceeded by at most one message per session, and as much unpaid debt.
	return credit, credit || st.quotas.Total().Entries() <= st.queueBudget()+2*uint64(st.queues)
}

// overRoom returns by how many entries the unsent ones of a queue exceed its guaranteed room, or 0 if it cannot drop any.
// The newest entry always stays: the caller of Offer may still use its body.
func (h *Handle) overRoom(room int) int {
	unsent := h.Unsent() - h.lightLen() + h.tail().inQuota()
	if !h.Durable || unsent < 2 || !h.evicts() {
		return 0
	}
	return max(unsent+h.head.Heavy()-h.reservedRoom(room), 0)
}

// isSpared reports whether q pays no debt because it has a tail: its head does not grow, and the disk limits it.
func (st *Store) isSpared(q *Queue) bool { return q.tail() != nil && !st.limits.QueuedCountsTails }

// debtor is a user whose queues exceed their guaranteed rooms, by over entries in total. queues has the longest first.
type debtor struct {
	user   uint64
	over   int
	queues *ordered.Heap[*Handle]
}

// debtors returns the users whose queues can drop messages, the one with the largest excess first. It ranks users, not
// queues, so that one user's many sessions do not empty another user's single queue.
func (st *Store) debtors(all iter.Seq[Handle], room int) *ordered.Heap[*debtor] {
	longer := func(a, b *Handle) bool {
		x, y := a.overRoom(room), b.overRoom(room)
		return x > y || x == y && a.client() < b.client()
	}
	byPayer := map[uint32]*debtor{}
	for h := range all {
		over := h.overRoom(room)
		if over == 0 || st.isSpared(h.Queue) {
			continue
		}
		d := byPayer[h.payer]
		if d == nil {
			d = &debtor{user: st.payerOf(h.Queue).User, queues: ordered.NewHeap(longer, func(*Handle, int) {})}
			byPayer[h.payer] = d
		}
		d.over += over
		d.queues.Push(new(h))
	}
	ranked := ordered.NewHeap(func(a, b *debtor) bool {
		return a.over > b.over || a.over == b.over && a.user < b.user
	}, func(*debtor, int) {})
	for _, d := range byPayer {
		ranked.Push(d)
	}
	return ranked
}

// PayDebt drops the oldest entries of the queues whose turn it is. That takes a scan of all, which has every queue in any order, so
// it waits until the debt is large enough. The debt is cancelled if no queue can pay it, or if there is room again. Do not
// call it during a fan-out.
func (st *Store) PayDebt(all iter.Seq[Handle]) {
	switch {
	case st.debt == 0 || st.isPaused():
		return
	case !st.isBudgetNearlyFull():
		st.debt = 0
		return
	case st.debt <= uint64(st.queues/SessionsPerDebtEntry):
		return
	}
	if st.HasQuotas() {
		st.payDebtByShares(all, st.guaranteedRoom())
	} else {
		st.payDebtByLength(all, st.guaranteedRoom())
	}
	st.debt = 0
}

// payDebtByLength is PayDebt before the first Room.
func (st *Store) payDebtByLength(all iter.Seq[Handle], room int) {
	for debtors := st.debtors(all, room); st.debt > 0 && debtors.Len() > 0 && debtors.First().over > 0; {
		d := debtors.First()
		h := d.queues.First()
		d.over -= h.overRoom(room)
		st.payOne(*h)
		d.over += h.overRoom(room)
		d.queues.Set(1, h)
		debtors.Set(1, d)
	}
}

// payOne lets a queue pay with its oldest unsent message.
func (st *Store) payOne(h Handle) {
	st.touch(h)
	seq, r := h.head.OldestUnsent()
	for r != nil && h.isLight(r.Flag) {
		seq, r = h.head.Next(seq+1, false)
	}
	if r != nil {
		st.debt -= min(st.debt, uint64(1+r.Heavy()))
		st.dropOldest(h, seq, r, shoalpb.LimitTotal)
		st.CloseHoles(h)
		return
	}
	st.debt-- // the message is still in the tail
	h.tail().owed++
	st.countRecords(h.tail())
}
