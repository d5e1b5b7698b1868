package shard

import (
	"strings"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file passes the records of Shared Subscriptions in a tail on to other members. They go through the head, so a
// Relieve moves them like any entry.
//
// When the session of a member ends with a tail, that goes to a leftover session: one without subscriptions, which no client can open
// and which ends when it is empty. Being a session, it is in lists, backups and the budgets.

// leaveTail gives the tail of s to a new leftover session if it may have records for other members.
func (m *machine) leaveTail(s *session) {
	if len(s.queue.TailShares()) == 0 || m.roleOf(s) == backlog.Leftover { // an operator deletes it
		return
	}
	prefix := mqtt.LeftoverPrefix + strings.ToValidUTF8(s.client[:min(len(s.client), sharemove.NameBytes)], "") + "/"
	name := m.nameInSlot(s, prefix, func(name string) bool { return m.sessions.byClient[name] == nil })
	leftover := m.createReserved(name, m.payerOf(s).User, s.queue.OwnLimits())
	m.queues.MoveTail(m.handle(s), m.handle(leftover))
}

// leftoverBacklog describes the oldest messages of a leftover session. Share is "" if nothing is left for any member. ok is
// false while the session waits for a refill or for the end of a restore.
func (m *machine) leftoverBacklog(s *session) (b MemberBacklog, ok bool) {
	b = MemberBacklog{Client: s.client, Waiting: s.queue.Unsent(), Queued: s.queue.Len(), Left: true, Leftover: true, Since: s.detachedAt}
	if _, r := s.queue.Next(s.queue.SentHi()+1, true); r != nil {
		b.Share, b.Refused = r.From.ShareName(), r.From.WasPassed()
	} else if marks := s.queue.TailShares(); len(marks) > 0 {
		b.Share, b.Waiting = marks[0].Share, 0
	}
	b.Mixed = s.queue.TailMayHaveOtherShares(b.Share)
	for seq, r := s.queue.Next(0, true); r != nil && !b.Mixed; seq, r = s.queue.Next(seq+1, true) {
		b.Mixed = r.From.ShareName() != b.Share
	}
	return b, !m.queues.IsFrozen() && (b.Waiting > 0 || !b.Mixed)
}

// relieveLeftover is applyRelieve for a leftover session.
func (m *machine) relieveLeftover(s *session, c *shoalpb.Relieve) {
	if m.queues.IsFrozen() {
		return
	}
	if c.Abandon {
		m.queues.Abandon(m.handle(s), c.Share)
	} else {
		m.redispatchUnsent(s, []string{c.Share}, int(c.Limit), true)
	}
	if m.settle(); s.queue.Len() == 0 {
		m.endReserved(s)
	}
}
