package shard

import "github.com/shoalmq/shoal/cluster/shard/ordered"

// This file decides which queues drop messages when the limit for all queues is reached, since format
// 13.
//
// A queue accepts a message within its guaranteed room even if the budget is used up, and with
// QUEUE_POLICY_DROP_OLDEST also beyond that room. Each such message adds one to the shard's debt, which
// the longest queue pays by dropping its oldest message. Only new messages cause debt, here or in other
// shards (applyBudget). So lowering the limit deletes nothing by itself.

// creditFor decides about a new entry for s when the queue has used up its fair share. credit: the
// queue accepts the entry although it has no room. owes: the entry adds to the debt. If the shard is
// far above its budget already, as after the limit was lowered, entries within the guaranteed room add
// no debt, so stored messages stay.
//
// heavy is the extra charge of the entry (queue.Ref.Heavy). A heavy entry gets no credit, because it
// could never be dropped once it is sent.
func (m *machine) creditFor(s *session, heavy int) (credit, owes bool) {
	if !m.rules.SharedBudget || !m.isBudgetNearlyFull() || m.fairShareRoom(m.payerOf(s), s.weight()) > 0 {
		return false, false
	}
	credit = heavy == 0 && s.dropsOldest() && m.memoryRoom(s) <= 0
	if !credit && !m.limits.QueuedCountsTails && m.mayStartTail(s) { // it will spill at the end of its guaranteed room
		return false, false
	}
	// In normal operation the budget is exceeded by at most one message per session, and as much unpaid
	// debt.
	return credit, credit || m.quotas.Total().Entries() <= m.queueBudget()+2*uint64(len(m.sessions.byClient))
}

// overRoom returns by how many entries the unsent ones of s exceed its guaranteed room, or 0 if s
// cannot drop any. The newest entry always stays: the caller of enqueue may still use its body.
func (s *session) overRoom(room int) int {
	unsent := s.unsent() + s.tail().inQuota()
	if !s.durable || unsent < 2 || !s.dropsOldest() {
		return 0
	}
	return max(unsent+s.queue.Heavy()-s.reservedRoom(room), 0)
}

// isSpared reports whether s pays no debt because it has a tail: its head does not grow, and the disk limits it.
func (m *machine) isSpared(s *session) bool { return s.tail() != nil && !m.limits.QueuedCountsTails }

// debtor is a user whose queues exceed their guaranteed rooms, by over entries in total. queues has the
// longest first.
type debtor struct {
	user   uint64
	over   int
	queues *ordered.Heap[*session]
}

// debtors returns the users whose queues can drop messages, the one with the largest excess first. It
// ranks users, not queues, so that one user's many sessions do not empty another user's single queue.
func (m *machine) debtors(room int) *ordered.Heap[*debtor] {
	longer := func(a, b *session) bool {
		x, y := a.overRoom(room), b.overRoom(room)
		return x > y || x == y && a.client < b.client
	}
	byPayer := map[uint32]*debtor{}
	for _, s := range m.sessions.byClient {
		over := s.overRoom(room)
		if over == 0 || m.isSpared(s) {
			continue
		}
		d := byPayer[s.payer]
		if d == nil {
			d = &debtor{user: m.payerOf(s).User, queues: ordered.NewHeap(longer, func(*session, int) {})}
			byPayer[s.payer] = d
		}
		d.over += over
		d.queues.Push(s)
	}
	all := ordered.NewHeap(func(a, b *debtor) bool {
		return a.over > b.over || a.over == b.over && a.user < b.user
	}, func(*debtor, int) {})
	for _, d := range byPayer {
		all.Push(d)
	}
	return all
}

// payDebt drops the oldest entries of the longest queues. That takes a scan of all sessions, so it
// waits until the debt is large enough. The debt is cancelled if no queue can pay it, or if there is
// room again. Do not call it between quota.Book.Suspend and Resume.
func (m *machine) payDebt() {
	switch {
	case m.debt == 0 || m.isPaused():
		return
	case !m.isBudgetNearlyFull():
		m.debt = 0
		return
	case m.debt <= uint64(len(m.sessions.byClient)/sessionsPerDebtEntry):
		return
	}
	room := m.guaranteedRoom()
	for debtors := m.debtors(room); m.debt > 0 && debtors.Len() > 0 && debtors.First().over > 0; {
		d := debtors.First()
		s := d.queues.First()
		d.over -= s.overRoom(room)
		m.file.Touch(s)
		if seq, r := s.queue.OldestUnsent(); r != nil {
			m.debt -= min(m.debt, uint64(1+r.Heavy()))
			m.dropOldest(s, seq, r, LimitTotal)
			s.queue.CloseHoles(m.pool)
		} else { // the oldest message is still in the tail
			m.debt--
			s.tail().owed++
			m.countRecords(s.tail())
		}
		d.over += s.overRoom(room)
		d.queues.Set(1, s)
		debtors.Set(1, d)
	}
	m.debt = 0
}
