package shard

import (
	"strconv"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the sessions that Shoal keeps for itself: those of connectors, dead letters and leftover messages.

// routeAnswer returns the route change after which all subscriptions of s are visible.
func (m *machine) routeAnswer(s *session) *shoalpb.Answer {
	a := &shoalpb.SubscribeAnswer{}
	for _, sub := range s.subs {
		a.Route = max(a.Route, m.routeNumber(sub.filter))
	}
	return &shoalpb.Answer{Subscribe: a}
}

// createReserved creates a detached session that never expires. The limits for clients do not apply. A client of an
// older version may have a session with that name: it ends.
func (m *machine) createReserved(client string, payer uint64, limits *shoalpb.QueueLimits) *session {
	m.endReserved(m.sessions.byClient[client])
	s := m.sessions.byClient[client] // it stays while that client's Will is on its way
	if s == nil {
		s = m.createSession(client, payer)
	}
	m.touch(s)
	m.setPayer(s, payer)
	m.setDurable(s, true)
	s.expiry, s.detachedAt = neverExpires, m.now.Clock
	m.queues.SetLimits(m.handle(s), limits)
	return s
}

// endReserved ends a session with a reserved name, if s is not nil. It does not wait for former owners to drain: their end
// would reset the session while a backup is filling it.
func (m *machine) endReserved(s *session) {
	if s == nil {
		return
	}
	m.touch(s)
	m.supersedeBid(s)
	m.supersedeOwner(s)
	m.endSession(s, endedByOperator)
	m.scheduleDeadline(s)
	if s.hasFormer() {
		m.removeFormer(s, func(former) bool { return true })
	} else {
		m.endIfUnused(s)
	}
}

// nameInSlot returns the first name with the slot of s that consists of prefix and a number, and that is free. Sessions
// of one slot always move together.
func (m *machine) nameInSlot(s *session, prefix string, isFree func(string) bool) string {
	for n, slot := 1, m.cfg.SlotOf(s.client); ; n++ {
		if name := prefix + strconv.Itoa(n); m.cfg.SlotOf(name) == slot && isFree(name) {
			return name
		}
	}
}
