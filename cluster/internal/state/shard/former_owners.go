package shard

import (
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// addFormer adds a connection to the former owners.
func (m *machine) addFormer(s *session, f former) {
	x := s.ensureExtra()
	x.former = append(x.former, f)
	m.withFormer[s] = struct{}{}
}

// FormerOwners visits the former owners of all sessions that have not drained, in no order.
// It leaves out connections of dead processes.
func (m *machine) FormerOwners(yield func(client string, former *shoalpb.Owner) bool) {
	for s := range m.withFormer {
		for _, f := range s.extra.former {
			if f.process != nil && !f.process.fenced && !yield(s.client, f.owner()) {
				return
			}
		}
	}
}

// supersedeOwner makes the owner, if there is one, a former owner.
func (m *machine) supersedeOwner(s *session) {
	if s.owner == nil {
		return
	}
	if m.eff != nil {
		m.eff.Superseded = append(m.eff.Superseded, Superseded{
			Node: s.owner.node, Boot: s.owner.boot, Client: s.client, Conn: s.conn,
		})
	}
	m.addFormer(s, former{process: s.owner, conn: s.conn, place: s.place})
	m.detach(s, detachedByTakeover)
}

// supersedeBid makes the connection of a pending bid, if there is one, a former owner.
func (m *machine) supersedeBid(s *session) {
	if b := s.pendingBid(); b != nil {
		s.extra.bid = nil
		m.addFormer(s, former{process: b.process, conn: b.conn, place: b.place})
	}
}

// applyDrained removes a former owner that has no command in transit any more. An unknown connection is
// no error: a fence may have removed it before.
func (m *machine) applyDrained(c *shoalpb.Drained) *shoalpb.Answer {
	if s := m.sessions.byClient[c.Client]; s != nil {
		m.removeFormer(s, func(f former) bool { return f.conn == c.Conn })
	}
	return nil
}

// removeFormer removes the former owners that gone selects; none of their commands may be in transit. A
// connection that left a Will stays until the Will is settled.
func (m *machine) removeFormer(s *session, gone func(former) bool) {
	if !s.hasFormer() || !slices.ContainsFunc(s.extra.former, gone) {
		return
	}
	m.touch(s)
	for i := range s.extra.former {
		f := &s.extra.former[i]
		if f.process == nil || !gone(*f) {
			continue
		}
		p, place := f.process, f.place
		f.process, f.place = nil, 0
		p.removeConn(place)
		m.resolveDoubt(&shoalpb.Close{Client: s.client, Conn: f.conn})
		if m.due.Will(s.client, f.conn) != nil { // the Will does not have to wait for the connection any more
			m.notifyDue()
		}
	}
	s.extra.former = slices.DeleteFunc(s.extra.former, func(f former) bool { return f.process == nil && !m.awaitsWill(s, f) })
	m.afterFormerRemoved(s)
}

// awaitsWill reports whether f must stay a former owner because its Will is due or dispatched. In
// format 1 only a dispatched Will counts.
func (m *machine) awaitsWill(s *session, f former) bool {
	return f.will != nil || m.rules.WillsHoldFormerOwners && m.due.Will(s.client, f.conn) != nil
}

// afterFormerRemoved must be called after former owners were removed. If none is left, it notifies the
// connections that wait for them, and removes the row if it is not needed. The caller has touched s.
func (m *machine) afterFormerRemoved(s *session) {
	if s.hasFormer() {
		m.notifyOwnersChanged(s)
		return
	}
	s.extra.former = nil
	delete(m.withFormer, s)
	m.notifyOwnersChanged(s)
	m.endIfUnused(s)
}

// notifyOwnersChanged notifies the connections that wait for the former owners of s, if none is left, or only
// their Wills.
func (m *machine) notifyOwnersChanged(s *session) {
	if m.eff != nil && (!s.hasFormer() || m.rules.ResumesAtOnce && !slices.ContainsFunc(s.extra.former, former.mayPublish)) {
		m.eff.OwnersChanged = append(m.eff.OwnersChanged, s.client)
	}
}

// mayPublish reports whether commands of the connection itself may be in transit.
func (f former) mayPublish() bool { return f.process != nil }
