package shard

import (
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file creates sessions, attaches and detaches their connections, and ends them.

// createSession makes a session for a Client Identifier that has no row yet.
func (m *machine) createSession(client string, payer uint64) *session {
	s := &session{client: strings.Clone(client), reservedFor: reservedFor(client)}
	m.queues.Add(m.handle(s), m.quotas.Use(m.holderKey(client, payer)))
	m.sessions.add(s)
	return s
}

// removeSession removes the row of a session.
func (m *machine) removeSession(s *session) {
	m.file.Forget(s)
	m.recent.Remove(s)
	m.queues.Remove(m.handle(s))
	m.quotas.Leave(m.holderOf(s))
	delete(m.hints.tenantQueues, s)
	m.sessions.remove(s)
}

// takeOver makes the connection conn of the process owner the owner of s. If present is set, the
// session's state is kept; otherwise a new incarnation begins. The caller has touched s.
func (m *machine) takeOver(s *session, c *shoalpb.Open, owner *process, conn uint64, present bool) {
	payer := m.payerFor(s, c)
	if !present {
		m.keepInDoubt(s)
	}
	m.supersedeOwner(s)
	m.resolveWillOnOpen(s, present)
	if !present {
		m.endSession(s, replacementReason(c))
		m.setDurable(s, c.ExpiryS > 0)
	}
	if m.setPayer(s, payer); payer == c.Payer {
		s.hasUser = c.HasUser
	}
	m.attach(s, owner, conn)
	if s.announced = m.limits.Presence && s.connector() == nil && !isOperatorDelete(c); s.announced {
		m.recordStatus(s, &shoalpb.ClientStatus{Online: true, User: c.User, Address: c.Address})
	}
	m.updateSeats(s)
	s.expiry = c.ExpiryS
	m.setWill(s, c.Will)
	m.queues.Attach(m.handle(s), c)
	m.scheduleDeadline(s)
}

// acceptBid carries out the pending bid for s. The caller has touched s.
func (m *machine) acceptBid(s *session) {
	b := s.extra.bid
	m.takeOver(s, b.open, b.process, b.conn, b.present)
}

// attach makes the connection conn of p the owner of a detached session.
func (m *machine) attach(s *session, p *process, conn uint64) {
	if s.place > 0 { // see scheduleDeadline
		m.deadlines.Remove(int(s.place))
	}
	s.owner, s.conn = p, conn
	s.noteAttached(m.now.Clock)
	m.sends.Activate(s.sends())        // the node answers a repeated SUBSCRIBE by itself
	if b := s.pendingBid(); b != nil { // the bid of this connection
		s.place, s.extra.bid = b.place, nil
	} else {
		s.place = p.addConn(s)
	}
	m.processes.countOwned(p, 1)
}

// These are the reasons in a client's status if its node has given none. The first is that of package broker.
const (
	detachedByTakeover = "another connection has the session"
	detachedByFence    = "its node has failed"
	detachedByRefusal  = "the client got no CONNACK"
)

// detach removes the owner of s. If its connection is to stay as a former owner, the caller
// has added it to that list before.
func (m *machine) detach(s *session, reason string) {
	if s.hasWill() {
		s.extra.willConn = s.conn
	}
	if s.announced {
		m.recordStatus(s, &shoalpb.ClientStatus{ExpiryS: s.expiry, Reason: reason})
		s.announced = false
	}
	p := s.owner
	if p.fenced { // nobody knows since when the process is dead
		s.stillSince = 0
	}
	if !s.isFormer(s.conn) {
		p.removeConn(s.place)
	}
	m.processes.countOwned(p, -1)
	s.owner, s.place = nil, 0
	if !m.rules.KeepsLastConn {
		s.conn = 0
	}
	m.endQoS0(s)
	for _, message := range m.sends.Detach(s.sends()) {
		if m.eff != nil {
			m.eff.Detached = append(m.eff.Detached, Lost{Client: s.client, Message: message})
		}
	}
	m.queues.Detach(m.handle(s))
	s.detachedAt = m.now.Clock
	m.updateSeats(s)
}

// endIfUnused ends a detached session that does not outlive its connection, and removes its row if no
// former owner is left. For any other session, and while a bid is pending, it only updates the
// deadline.
func (m *machine) endIfUnused(s *session) {
	if s.owner != nil || s.durable && s.expiry > 0 || s.pendingBid() != nil {
		m.scheduleDeadline(s)
		return
	}
	m.touch(s)
	m.endSession(s, endedByClient)
	m.scheduleDeadline(s)
	if !s.hasFormer() {
		m.removeSession(s)
	}
}

// resetSession ends the incarnation of a session: all its state is removed except the former
// owners and the bid. Numbers of queue entries begin at 1 again. Late commands for the old
// incarnation do no harm, because they name a connection that is not the owner any more.
func (m *machine) resetSession(s *session) {
	m.setDurable(s, false)
	m.setWill(s, nil)
	m.unsubscribeAll(s)
	m.sends.DiscardHolds(s.sends())
	m.discardQueue(s)
	s.expiry = 0
	s.detachedAt, s.stillSince, s.marks = 0, 0, s.marks&^(skips|guessedWindow)
	if x := s.extra; x != nil {
		m.quotas.CountExchanges(m.payerOf(s), -len(x.exchanges))
		for _, r := range x.exchanges {
			m.abandonExchange(r)
		}
		s.extra = nil
		if len(x.former) > 0 || x.bid != nil {
			s.extra = &extra{former: x.former, bid: x.bid}
		}
	}
}

// endSession is resetSession, and tells the leader why a durable session ends with subscriptions or messages.
func (m *machine) endSession(s *session, why string) {
	if m.eff != nil && s.durable && len(s.subs)+s.readers().Len()+s.queue.Len() > 0 {
		m.eff.Ended = append(m.eff.Ended, Ended{s.client, why})
	}
	if m.isDeleting = why == endedByOperator; m.isDeleting || why == endedByExpiry {
		m.abandonReaders(s)
	}
	m.resetSession(s)
	m.isDeleting = false
}

// isOperatorDelete reports whether an Open only ends the session, for an operator. Operators have no payer.
func isOperatorDelete(c *shoalpb.Open) bool { return c.CleanStart && c.Payer == 0 }

// replacementReason says why an Open begins a new session.
func replacementReason(c *shoalpb.Open) string {
	switch {
	case !c.CleanStart:
		return endedByExpiry
	case isOperatorDelete(c):
		return endedByOperator
	}
	return endedByStart
}
