package shard

import (
	"github.com/shoalmq/shoal/cluster/shard/ordered"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides who pays when the limit for all queues is reached, since format 13.
//
// A queue takes a message into its own room even if nothing is free, and with QUEUE_POLICY_DROP_OLDEST also beyond it.
// That adds one to the shard's debt, and the longest queue pays it with its oldest message. Only new messages make
// debt, here or in other shards (setBudget), so a lower limit alone deletes nothing.

// creditFor reports whether s takes another entry although it has no room, and whether the entry adds to the debt. In a
// shard that is above its budget already, own rooms cost nobody anything: what it has stored stays.
//
// heavy is how many entries more the new one counts for. Such an entry gets no credit, because it could be sent and
// then never be dropped.
func (m *machine) creditFor(s *session, heavy int) (credit, owes bool) {
	if !m.hasFormat13() || !m.isBudgetNearlyFull() || m.fairShareRoom(m.payerOf(s), s.queue.Len()+s.queue.Heavy()) > 0 {
		return false, false
	}
	credit = heavy == 0 && s.dropsOldest() && !m.mayQueue(s)
	// One message for all sessions and the unpaid debt may exceed the budget in the normal course.
	return credit, credit || m.quotas.Total().Entries() <= m.queueBudget()+2*uint64(len(m.sessions.byClient))
}

func (s *session) dropsOldest() bool {
	return s.extra == nil || s.extra.limits == nil || s.extra.limits.policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST
}

// overRoom returns by how many entries the unsent ones of s exceed its own room, 0 if s cannot pay. The newest entry
// always stays: the caller of enqueue may still use its body.
func (s *session) overRoom(room int) int {
	if !s.durable || s.unsent() < 2 || !s.dropsOldest() {
		return 0
	}
	return max(s.unsent()+s.queue.Heavy()-s.reservedRoom(room), 0)
}

// debtor is a user whose queues exceed their rooms, by over entries together. queues has the longest first.
type debtor struct {
	user   uint64
	over   int
	queues *ordered.Heap[*session]
}

// debtors returns the users that can pay, the one that is furthest over its rooms first. So one user's many
// sessions do not push out another user's single queue.
func (m *machine) debtors(room int) *ordered.Heap[*debtor] {
	longer := func(a, b *session) bool {
		x, y := a.overRoom(room), b.overRoom(room)
		return x > y || x == y && a.client < b.client
	}
	byPayer := map[uint32]*debtor{}
	for _, s := range m.sessions.byClient {
		over := s.overRoom(room)
		if over == 0 {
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

// payDebt drops the oldest entries of the longest queues. It waits until the debt is worth a search of all rows. A
// debt is forgiven if nobody can pay it, or if there is room again. Do not call it while the book is suspended.
func (m *machine) payDebt() {
	switch {
	case m.debt == 0 || m.pausedFor != 0:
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
		seq, r := s.queue.OldestUnsent()
		m.debt -= min(m.debt, uint64(1+r.Heavy()))
		d.over -= s.overRoom(room)
		m.file.Touch(s)
		m.dropOldest(s, seq, r, LimitTotal)
		s.queue.CloseHoles(m.pool)
		d.over += s.overRoom(room)
		d.queues.Set(1, s)
		debtors.Set(1, d)
	}
	m.debt = 0
}
