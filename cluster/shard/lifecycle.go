package shard

import (
	"cmp"
	"strings"

	"github.com/shoalmq/shoal/cluster/shard/ordered"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// deadline is the time at which a detached session's Will becomes due, or the session ends.
type deadline struct {
	at      uint64 // by the shard's clock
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

// createSession makes a session for a Client Identifier that has no row yet.
func (m *machine) createSession(client string, payer uint64) *session {
	s := &session{client: strings.Clone(client)}
	s.queue.NextSeq = 1
	m.setPayer(s, payer)
	m.sessions.add(s)
	return s
}

// removeSession removes the row of a session.
func (m *machine) removeSession(s *session) {
	m.file.Forget(s)
	m.quotas.Leave(m.payerOf(s))
	m.sessions.remove(s)
}

// takeOver makes the connection conn of owner the owner of s. If present is set the session's
// state is kept, otherwise it begins anew. The caller has touched s.
func (m *machine) takeOver(s *session, c *shoalpb.Open, owner *process, conn uint64, present bool) {
	payer := m.payerFor(s, c)
	m.supersedeOwner(s)
	m.resolveWillOnOpen(s, present)
	if !present {
		m.notifyEnded(s, replacementReason(c))
		m.resetSession(s)
		m.setDurable(s, c.ExpiryS > 0)
	}
	m.setPayer(s, payer)
	m.attach(s, owner, conn, m.limits.Presence && s.connector() == nil && !isOperatorDelete(c))
	delete(m.shareBacklogs, s)
	m.filters.updateAttached(s)
	s.expiry = c.ExpiryS
	s.window = uint16(max(c.Window, 1))
	s.setLimits(m.internLimits(c.Limits))
	m.setWill(s, c.Will)
	m.finishSentQoS0(s)
	m.updateReplayReady(s) // the limits may have changed
	s.queue.OpenSentHi = s.queue.SentHi
	m.advanceWindow(s, 0)
	m.noteShareBacklog(s, "")
	m.scheduleDeadline(s)
}

// acceptBid carries out the pending bid for s. The caller has touched s.
func (m *machine) acceptBid(s *session) {
	b := s.extra.bid
	m.takeOver(s, b.open, b.process, b.conn, b.present)
}

// attach makes conn of p the owner of a session that has no owner. announce says whether subscribers are told.
func (m *machine) attach(s *session, p *process, conn uint64, announce bool) {
	if s.place > 0 { // see schedule
		m.deadlines.Remove(int(s.place))
	}
	s.owner, s.conn = p, conn
	if b := s.pendingBid(); b != nil { // the bid of this connection
		s.place, s.extra.bid = b.place, nil
	} else {
		s.place = p.addConn(s)
	}
	m.processes.countOwned(p, 1)
	if s.announced = announce; announce {
		m.recordStatus(s, true)
	}
}

// detach removes the owner of s. If its connection is to stay as a former owner, the caller
// has added it to that list before.
func (m *machine) detach(s *session) {
	if s.hasWill() {
		s.extra.willConn = s.conn
	}
	if s.announced {
		m.recordStatus(s, false)
		s.announced = false
	}
	p := s.owner
	if !s.isFormer(s.conn) {
		p.removeConn(s.place)
	}
	m.processes.countOwned(p, -1)
	s.owner, s.place = nil, 0
	if m.isFormat1() {
		s.conn = 0
	}
	s.queue.OpenSentHi = 0
	s.window = 0
	s.detachedAt = m.clock
	m.updateReplayReady(s)
	m.filters.updateAttached(s)
	m.noteShareBacklog(s, "")
}

// recordStatus has subscribers told that the owner of s has connected, or that it has gone.
func (m *machine) recordStatus(s *session, online bool) {
	change := &shoalpb.ClientStatus{Client: s.client, Conn: s.conn, Node: s.owner.node, Online: online}
	if !online {
		change.ExpiryS = s.expiry
	}
	m.presence.Add(change)
	m.presence.Thin()
	m.file.Changed()
	if m.eff != nil {
		m.eff.StatusChanged = true
	}
}

// endIfUnused ends a detached session that may not outlive its connection, and removes its row
// if no former owner is left. While there is a pending bid, the session is kept as it is.
func (m *machine) endIfUnused(s *session) {
	if s.owner != nil || s.durable && s.expiry > 0 || s.pendingBid() != nil {
		m.scheduleDeadline(s)
		return
	}
	m.file.Touch(s)
	m.notifyEnded(s, endedByClient)
	m.resetSession(s)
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
	m.discardQueue(s)
	s.queue.NextSeq, s.queue.SentHi, s.queue.OpenSentHi = 1, 0, 0
	s.expiry = 0
	s.detachedAt = 0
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

// notifyEnded notes that a durable session ends, if it has something to lose. Call it before reset.
func (m *machine) notifyEnded(s *session, why string) {
	if m.eff != nil && s.durable && len(s.subs)+s.queue.Len() > 0 {
		m.eff.Ended = append(m.eff.Ended, Ended{s.client, why})
	}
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
		if m.deadlines.Len() == 0 || m.deadlines.First().at > m.clock {
			break
		}
		m.expireSession(m.deadlines.First().session)
	}
}

// expireSession publishes the Will of a session, or ends the session, if that is due.
func (m *machine) expireSession(s *session) {
	if at, ok := s.nextDeadline(); !ok || at > m.clock {
		return
	}
	m.file.Touch(s)
	if at, ok := s.willAt(); ok && at <= m.clock {
		m.publishWill(s)
	}
	if at, ok := s.endsAt(); ok && at <= m.clock {
		m.notifyEnded(s, endedByExpiry)
		m.resetSession(s)
	}
	m.endIfUnused(s)
}

// setDurable makes a session durable or transient.
func (m *machine) setDurable(s *session, durable bool) {
	more := boolToInt(durable) - boolToInt(s.durable)
	m.quotas.CountSessions(m.payerOf(s), more, more*longClientCharge(s.client))
	s.durable = durable
}

// payerFor returns the user that pays for s when c opens it. That is the user of c, unless it takes over a session of
// another one and has used up its share: then that one goes on paying. Otherwise two users who take over each other's
// sessions could use up what all users share.
func (m *machine) payerFor(s *session, c *shoalpb.Open) uint64 {
	of := m.payerOf(s).User
	if m.isFormat1() || of == 0 || of == c.Payer || !s.durable || c.OnlyOwn || c.CleanStart && c.ExpiryS == 0 {
		return c.Payer
	}
	p := m.quotas.Use(quota.Key{User: c.Payer})
	defer m.quotas.Leave(p)
	if m.mayHaveSession(c) && m.mayHoldBytes(c.Payer, 1) && m.fairShareRoom(p, 0) > 0 {
		return c.Payer
	}
	return of
}

// setPayer makes a user pay for the session's memory.
func (m *machine) setPayer(s *session, user uint64) {
	former := m.payerOf(s)
	if former != nil && former.User == user {
		return
	}
	p := m.quotas.Use(quota.Key{User: user})
	s.payer = p.ID
	if former == nil { // a new session
		return
	}
	held := len(s.subs)*subscriptionBytes + willBytes(s.will())
	shared, exchanges, noted := 0, 0, 0
	if s.extra != nil {
		exchanges = len(s.extra.exchanges)
		for _, r := range s.extra.replays {
			noted += r.live.Bytes()
		}
	}
	for _, sub := range s.subs {
		shared += m.filterSurcharge(sub.filter.name)
		if m.chargedSubscriber(sub.filter) == s {
			held += filterBytes(sub.filter.name)
		}
	}
	quota.Move(former, p, quota.Counts{
		Sessions: uint32(boolToInt(s.durable)), Names: uint32(boolToInt(s.durable) * longClientCharge(s.client)), Queued: uint32(s.queue.Len()), Heavy: uint32(s.queue.Heavy()),
		Held: uint64(held), Shared: uint64(shared), Noted: uint64(noted), Exchanges: uint32(exchanges),
	})
	m.quotas.Leave(former)
}
