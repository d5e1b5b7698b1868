package shard

import (
	"cmp"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/ordered"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// deadline is the time at which a detached session's Will becomes due, or the session ends.
type deadline struct {
	at      uint64 // time on the shard's clock
	session *session
}

// newDeadlines returns an empty heap of deadlines. Equal times are ordered by Client Identifier, so
// that all replicas expire sessions in the same order.
func newDeadlines() *ordered.Heap[deadline] {
	return ordered.NewHeap(
		func(a, b deadline) bool {
			return cmp.Or(cmp.Compare(a.at, b.at), byClient(a.session, b.session)) < 0
		},
		func(d deadline, place int) { d.session.place = uint32(place) },
	)
}

// scheduleDeadline updates the place of s among the deadlines. Call it after any change that may
// affect the next deadline of s. attach removes s from the deadlines.
func (m *machine) scheduleDeadline(s *session) {
	if s.owner != nil {
		return
	}
	at, ok := s.nextDeadline()
	switch place := int(s.place); {
	case ok && place == 0:
		m.deadlines.Push(deadline{at, s})
	case ok && m.deadlines.At(place).at != at:
		m.deadlines.Set(place, deadline{at, s})
	case !ok && place > 0:
		m.deadlines.Remove(place)
	}
	if ok && s.place == 1 && m.eff != nil {
		m.eff.DeadlineMoved = true
	}
}

// expireSessions handles deadlines that have passed, at most one page per entry.
func (m *machine) expireSessions() {
	before := m.endedEntries()
	for n := 0; n < deadlinePage && m.endedEntries()-before < deadlineEntries; n++ {
		if m.deadlines.Len() == 0 || m.deadlines.First().at > m.now.Clock {
			break
		}
		m.expireSession(m.deadlines.First().session)
	}
}

// expireSession publishes the Will of a session, or ends the session, if that is due.
func (m *machine) expireSession(s *session) {
	if at, ok := s.nextDeadline(); !ok || at > m.now.Clock {
		return
	}
	m.touch(s)
	if at, ok := s.willAt(); ok && at <= m.now.Clock {
		m.publishWill(s)
	}
	if at, ok := s.endsAt(); ok && at <= m.now.Clock {
		m.endSession(s, endedByExpiry)
	}
	m.endIfUnused(s)
}

// applyEndOffline ends a session as if it had expired. The condition is checked here, in the order of the log, so a
// client that connects after an operator has listed it keeps its session.
func (m *machine) applyEndOffline(c *shoalpb.EndOffline) *shoalpb.Answer {
	if m.sessions.loading != nil || !mqtt.IsClient(c.Client) {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	s := m.catchUp(c.Client)
	if s == nil || !s.durable || s.owner != nil || s.pendingBid() != nil || m.now.Clock-min(m.now.Clock, s.detachedAt) < c.OfflineMs {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	m.touch(s)
	if s.hasWill() {
		m.publishWill(s)
	}
	m.endSession(s, endedByOperator)
	m.endIfUnused(s)
	return nil
}

// endedEntries is a running count of the work caused by sessions that end, which deadlineEntries limits
// per log entry. It counts their queue entries, since format 12 also those that go to other members of
// Shared Subscriptions.
func (m *machine) endedEntries() uint64 {
	if !m.rules.PagesCountPassedOn {
		return m.counters.SessionEnded
	}
	return m.counters.SessionEnded + m.counters.Redispatched
}
