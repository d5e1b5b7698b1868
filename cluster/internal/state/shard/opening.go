package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file applies Open, Confirm and Close. An Open that could take the session from another
// connection is first only recorded: see bid.

// openingConn is a connection that is being opened.
type openingConn struct {
	node   string
	boot   uint64
	number uint64
}

// applyOpen opens a connection and gives it a unique number.
func (m *machine) applyOpen(c *shoalpb.Open) *shoalpb.Answer {
	b := m.current.batch
	return m.openSession(c, openingConn{b.Node, m.streams.OriginOf(b.Node, b.Boot), m.current.firstConn + m.current.position})
}

// OpenIndex returns the index of the entry that opened a connection.
func OpenIndex(conn uint64) uint64 { return conn >> positionBits }

// openSession makes conn the owner of the session. If c.Ask is set and another connection or a stored
// session would be affected, it only places a bid.
func (m *machine) openSession(c *shoalpb.Open, conn openingConn) *shoalpb.Answer {
	if m.sessions.loading != nil {
		return nil // an answer without a connection: the client has to retry
	}
	s := m.catchUp(c.Client)
	if m.isReserved(s, c) {
		return refuse(shoalpb.Code_CODE_OTHER_PAYER)
	}
	if a := m.refuseOtherUser(s, c); a != nil {
		return a
	}
	if !m.mayOpen(s, c) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	if c.Ask && s != nil && s.isKept() && OpenIndex(s.conn) > c.Seen { // see askFirst
		return refuse(shoalpb.Code_CODE_STALE)
	}
	if s = m.takeFromKept(s); c.Ask && s != nil {
		if a := m.askFirst(s, c, conn); a != nil {
			return a
		}
	}
	if s == nil {
		s = m.createSession(c.Client, c.Payer)
	}
	m.touch(s)
	m.supersedeBid(s)
	present := s.resumedBy(c, m.now.Clock)
	m.takeOver(s, c, m.processes.findOrAdd(conn.node, conn.boot), conn.number, present)
	a := &shoalpb.OpenAnswer{
		Present: present,
		Conn:    conn.number,
		SentHi:  s.queue.OpenSentHi(),
		Former:  s.formerOwners(),
		Durable: s.durable,

		RestoredSeq: s.restoredSeqFor(present),
	}
	if c.Ask && present {
		a.Subscriptions, a.Route = s.fingerprints()
	}
	return &shoalpb.Answer{Open: a}
}

// refuseOtherUser returns nil unless c has to respect another owner of s, which may be nil. Sessions from
// format 1 belong to nobody. A transient session has no queue to lose, so it yields to the owner of its identifier.
func (m *machine) refuseOtherUser(s *session, c *shoalpb.Open) *shoalpb.Answer {
	if s == nil || !c.OnlyOwn && !c.KeepsUsers {
		return nil
	}
	payer, isHeld := m.userHashOf(s), s.durable || !c.OwnsClient && (s.owner != nil || s.pendingBid() != nil)
	switch {
	case payer == 0 || payer == c.Payer || !isHeld:
	case c.OnlyOwn || s.hasUser:
		return refuse(shoalpb.Code_CODE_OTHER_PAYER)
	case payer != c.AnonymousPayer: // earlier formats do not say whether a payer is a user
		return &shoalpb.Answer{Code: shoalpb.Code_CODE_OTHER_PAYER, Open: &shoalpb.OpenAnswer{UnprovenPayer: payer}}
	}
	return nil
}

// mayOpen reports whether the shard's limits allow what c asks for. An existing durable
// session can always be opened, and a Will that is not larger than the session's present
// one is always allowed.
func (m *machine) mayOpen(s *session, c *shoalpb.Open) bool {
	if c.OnlyTakeover && (s == nil || s.owner == nil) {
		return false
	}
	if c.Will != nil {
		more, payer := willBytes(c.Will), c.Payer
		if s != nil {
			more -= willBytes(s.will())
			payer = m.payerFor(s, c)
		}
		if uint64(body.ContentBytes(c.Will.Message)) > m.limits.WillBytes || !m.mayHoldBytes(m.holderKey(c.Client, payer).User, more) {
			return false
		}
	}
	return c.ExpiryS == 0 || s != nil && s.durable || m.mayHaveSession(c)
}

// askFirst answers an Open with Ask, which must not take a session over without a Confirm. It returns
// nil if there is no connection, stored session or Will to lose, or if a Close can undo the Open: then the
// session may be opened at once.
//
// If several connections try to open the session, the newest one must win, and no clocks are compared
// for that. c.Seen is the highest index of this shard that the node of c had heard of when c got its
// number. A connection that was accepted at a higher index was accepted after that, so it is newer than
// c.
func (m *machine) askFirst(s *session, c *shoalpb.Open, conn openingConn) *shoalpb.Answer {
	b := s.pendingBid()
	switch {
	case !c.Force && (s.owner != nil || b != nil):
		return &shoalpb.Answer{Code: shoalpb.Code_CODE_ATTACHED, Open: &shoalpb.OpenAnswer{Former: s.otherOwners(conn.number)}}
	case OpenIndex(s.conn) > c.Seen || b != nil && OpenIndex(b.conn) > c.Seen:
		return refuse(shoalpb.Code_CODE_STALE)
	case s.owner == nil && b == nil && !s.hasWill() && (!s.durable || m.resumesUnchanged(s, c)):
		return nil
	}
	return m.placeBid(s, c, conn)
}

// placeBid records c until it is confirmed, withdrawn or fenced. If it replaces another bid,
// that one's connection becomes a former owner.
func (m *machine) placeBid(s *session, c *shoalpb.Open, conn openingConn) *shoalpb.Answer {
	m.touch(s)
	m.supersedeBid(s)
	b := &bid{process: m.processes.findOrAdd(conn.node, conn.boot), conn: conn.number, open: c, present: s.resumedBy(c, m.now.Clock)}
	b.place = b.process.addConn(s)
	s.ensureExtra().bid = b
	m.scheduleDeadline(s)
	a := &shoalpb.OpenAnswer{
		Bid: true, Present: b.present, Conn: conn.number, Durable: b.present || c.ExpiryS > 0,
		Former:  m.withPendingExchanges(s.otherOwners(conn.number), s),
		WillDue: s.hasWill() && !(b.present && s.willDelay() > 0), RestoredSeq: s.restoredSeqFor(b.present),
	}
	if b.present {
		a.SentHi = s.queue.SentHi()
	}
	return &shoalpb.Answer{Open: a}
}

// applyConfirm carries out the bid of c's connection.
func (m *machine) applyConfirm(c *shoalpb.Confirm) *shoalpb.Answer {
	s := m.sessions.byClient[c.Client]
	if s == nil || s.pendingBid() == nil || s.pendingBid().conn != c.Conn {
		return notOwner()
	}
	m.touch(s)
	m.acceptBid(s)
	return nil
}

// applyClose ends the owner's connection. If the connection has lost its session already, applyClose at
// most resolves its messages in doubt, discards its Will and removes it from the former owners.
func (m *machine) applyClose(c *shoalpb.Close) *shoalpb.Answer {
	if c.Refused {
		return m.undoOpen(c)
	}
	s := m.sessions.owned(c.Client, c.Conn)
	if s == nil {
		m.resolveDoubt(c)
		if c.DiscardWill {
			m.discardWill(c)
		}
		if c.Drained {
			m.applyDrained(&shoalpb.Drained{Client: c.Client, Conn: c.Conn})
		}
		return notOwner()
	}
	m.touch(s)
	if c.ExpiryS != nil && s.durable {
		s.expiry = *c.ExpiryS
	}
	if c.DiscardWill {
		m.setWill(s, nil)
	}
	if c.SentHi != nil {
		m.recede(s, *c.SentHi)
	}
	offlineSince := s.detachedAt
	if !c.Drained {
		m.addFormer(s, former{process: s.owner, conn: s.conn, place: s.place})
	}
	if m.detach(s, c.Reason); c.Unused {
		s.detachedAt = offlineSince
	}
	m.publishUndelayedWill(s)
	m.notifyOwnersChanged(s)
	m.endIfUnused(s)
	return nil
}

// undoOpen undoes an Open whose client got no CONNACK: the session becomes what it was
// before, or what it would be without that Open.
func (m *machine) undoOpen(c *shoalpb.Close) *shoalpb.Answer {
	s := m.sessions.byClient[c.Client]
	if s == nil {
		return notOwner()
	}
	if b := s.pendingBid(); b != nil && b.conn == c.Conn {
		m.touch(s)
		m.withdrawBid(s)
		return nil
	}
	if m.sessions.owned(c.Client, c.Conn) == nil {
		return m.applyDrained(&shoalpb.Drained{Client: c.Client, Conn: c.Conn})
	}
	m.touch(s)
	m.setWill(s, nil)
	s.expiry = 0
	m.detach(s, detachedByRefusal)
	m.notifyOwnersChanged(s)
	m.endIfUnused(s)
	return nil
}

// withdrawBid removes the pending bid as if it had never been made. The caller has touched s.
func (m *machine) withdrawBid(s *session) {
	b := s.extra.bid
	s.extra.bid = nil
	b.process.removeConn(b.place)
	m.notifyOwnersChanged(s)
	if s.owner != nil {
		m.queues.Advance(m.handle(s), 0)
		return
	}
	if m.endIfUnused(s); m.sessions.byClient[s.client] == s {
		m.expireSession(s) // deadlines may have passed meanwhile
	}
}
