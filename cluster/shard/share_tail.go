package shard

import (
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/due"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file passes the records of Shared Subscriptions in a tail on to other members. They go through the head, so a
// Relieve moves them like any entry.
//
// When a member leaves with a tail, that goes to a leftover session: one without subscriptions, which no client can open
// and which ends when it is empty. Being a session, it is in lists, backups and the budgets.

const (
	leftoverPrefix = "$leftover/"
	// leftoverNameBytes is how much of the member's Client Identifier is in the name of its leftover session.
	leftoverNameBytes = 128
)

// isLeftover reports whether s is a leftover session. s may be nil.
func (m *machine) isLeftover(s *session) bool {
	return s != nil && len(s.subs) == 0 && s.owner == nil && m.rules.Leftovers && strings.HasPrefix(s.client, leftoverPrefix)
}

// leaveTail gives the tail of s to a new leftover session if it may have records for other members.
func (m *machine) leaveTail(s *session) {
	if len(s.tail().shares()) == 0 || m.isLeftover(s) { // an operator deletes it
		return
	}
	prefix := leftoverPrefix + strings.ToValidUTF8(s.client[:min(len(s.client), leftoverNameBytes)], "") + "/"
	name := m.nameInSlot(s, prefix, func(name string) bool { return m.sessions.byClient[name] == nil })
	leftover := m.createReserved(name, m.payerOf(s).User, s.extra.limits.row())
	m.moveTail(s, leftover)
	m.noteShareBacklog(leftover, "")
}

// leftShares returns the Shared Subscriptions that s does not have, but of which its tail may have records.
func (s *session) leftShares() (list []string) {
	for _, mark := range s.tail().shares() {
		if _, isMember := s.subs.find(mark.Share); !isMember {
			list = append(list, mark.Share)
		}
	}
	return list
}

// afterLeavingShares must be called when s has unsubscribed from Shared Subscriptions. It keeps a tail that has other
// records, too: divertRecord sorts them.
func (m *machine) afterLeavingShares(s *session) {
	t := s.tail()
	if t == nil {
		return
	}
	if !t.mayHaveUnshared() && t.markOf(anyShare) == nil && len(s.leftShares()) == len(t.shares()) {
		m.leaveTail(s)
	}
	m.noteShareBacklog(s, "")
	m.updateReplayReady(s)
	m.updateBlocking(s)
}

// divertRecord deals with a record that has left the tail of s, if it must not enter the head.
func (m *machine) divertRecord(s *session, r *spool.Record) (diverted bool) {
	switch leftover := m.isLeftover(s); {
	case leftover && !r.From.IsShared():
		m.countEnded(s, 1)
	case !leftover && s.hasLeft(r.From):
		var b *body.Body
		m.addDue(&due.Message{Body: m.bodies.Use(&b, r.Message, r.At), Pick: queue.PickOf(r.From.Share)})
		m.counters.Redispatched++
	default:
		return false
	}
	return true
}

func (m *machine) countEnded(s *session, messages int) {
	m.counters.SessionEnded += uint64(messages)
	m.noteRecentLoss(s.client, "session_ended", messages)
}

// awaitsDispatch reports whether a refill of s has to wait, because it may make more messages due.
func (m *machine) awaitsDispatch(s *session) bool {
	return !m.isLeftover(s) && len(s.leftShares()) > 0 && (m.HasDue() || m.HasFullOutbox())
}

// reachIntoTail lets the head of s grow if entries that have to stay keep the records of a Shared Subscription out of it.
// The head takes at most half of the memory that it could.
func (m *machine) reachIntoTail(s *session, c *shoalpb.Relieve) {
	t := s.tail()
	if t.len() == 0 || !t.mayHaveShare(c.Share) || m.tailsAreFrozen() || s.queue.Bytes() > maxLimit/2 ||
		!m.limits.QueuedCountsTails && m.memoryRoom(s) <= s.queue.Len() {
		return
	}
	if t.spool.Parts() > 0 {
		t.wantsMore = true
		return
	}
	for range min(int(c.Limit), t.len()) {
		m.takeOpenRecord(t)
	}
	m.headRefilled(s)
}

// leftoverBacklog describes the oldest messages of a leftover session. Share is "" if nothing is left for any member. ok is
// false while the session waits for a refill or for the end of a restore.
func (m *machine) leftoverBacklog(s *session) (b MemberBacklog, ok bool) {
	b = MemberBacklog{Client: s.client, Waiting: s.unsent(), Left: true, Leftover: true, Since: s.detachedAt}
	if _, r := s.queue.Next(s.queue.SentHi+1, true); r != nil {
		b.Share = r.From.ShareName()
	} else if marks := s.tail().shares(); len(marks) > 0 {
		b.Share, b.Waiting = marks[0].Share, 0
	}
	b.Mixed = s.tail().mayHaveOtherShares(b.Share)
	for seq, r := s.queue.Next(0, true); r != nil && !b.Mixed; seq, r = s.queue.Next(seq+1, true) {
		b.Mixed = r.From.ShareName() != b.Share
	}
	return b, !m.tailsAreFrozen() && (b.Waiting > 0 || !b.Mixed)
}

// relieveLeftover is applyRelieve for a leftover session.
func (m *machine) relieveLeftover(s *session, c *shoalpb.Relieve) {
	if m.tailsAreFrozen() {
		return
	}
	if c.Abandon {
		for seq, r := s.queue.Next(0, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
			if r.From.ShareName() == c.Share {
				m.finishEntry(s, seq)
				m.countEnded(s, 1)
			}
		}
		if !s.tail().mayHaveOtherShares(c.Share) {
			m.countEnded(s, m.endTail(s))
		}
	} else {
		m.redispatchUnsent(s, []string{c.Share}, int(c.Limit), true)
	}
	if s.queued() == 0 {
		m.endReserved(s)
	}
}
