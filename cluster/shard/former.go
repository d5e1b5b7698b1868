package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// addFormer adds a connection to the former owners.
func (l *lifecycle) addFormer(s *session, f former) {
	x := s.more()
	x.former = append(x.former, f)
	l.held[s] = struct{}{}
}

// FormerOwners visits the former owners of all sessions that have not drained, in no order.
// It leaves out connections of dead processes.
func (l *lifecycle) FormerOwners(yield func(client string, former *shoalpb.Owner) bool) {
	for s := range l.held {
		for _, f := range s.extra.former {
			if f.process != nil && !f.process.fenced && !yield(s.client, f.owner()) {
				return
			}
		}
	}
}

// supersede makes the owner, if there is one, a former owner.
func (l *lifecycle) supersede(s *session) {
	if s.owner == nil {
		return
	}
	if l.eff != nil {
		l.eff.Superseded = append(l.eff.Superseded, Superseded{
			Node: s.owner.node, Boot: s.owner.boot, Client: s.client, Conn: s.conn,
		})
	}
	l.addFormer(s, former{process: s.owner, conn: s.conn, place: s.place})
	l.detach(s)
}

// dropBid makes the connection of a pending bid, if there is one, a former owner.
func (l *lifecycle) dropBid(s *session) {
	if b := s.pendingBid(); b != nil {
		s.extra.bid = nil
		l.addFormer(s, former{process: b.process, conn: b.conn, place: b.place})
	}
}

// drained removes a former owner that has no command on the way any more. An unknown
// connection is no error: a fence may have removed it before.
func (l *lifecycle) drained(c *shoalpb.Drained) *shoalpb.Answer {
	if s := l.registry.sessions[c.Client]; s != nil {
		l.endFormer(s, func(f former) bool { return f.conn == c.Conn })
	}
	return nil
}

// endFormer removes the former owners that gone selects: none of their commands is on the
// way any more. A connection that left a Will stays until the Will is settled.
func (l *lifecycle) endFormer(s *session, gone func(former) bool) {
	if !s.hasFormer() || !slices.ContainsFunc(s.extra.former, gone) {
		return
	}
	l.file.Touch(s)
	for i := range s.extra.former {
		f := &s.extra.former[i]
		if f.process == nil || !gone(*f) {
			continue
		}
		p, place := f.process, f.place
		f.process, f.place = nil, 0
		l.processes.leave(p, place)
		if l.due.Will(s.client, f.conn) != nil { // the Will does not have to wait for the connection any more
			l.dueGrew()
		}
	}
	s.extra.former = slices.DeleteFunc(s.extra.former, func(f former) bool { return f.process == nil && !l.hasWillOf(s, f) })
	l.formerLeft(s)
}

// hasWillOf reports whether f must stay on the list because of its Will. Before
// stream.FormatOrder that is only so while targets have to answer it.
func (l *lifecycle) hasWillOf(s *session, f former) bool {
	return f.will != nil || l.format >= stream.FormatOrder && l.due.Will(s.client, f.conn) != nil
}

// formerLeft must be called after former owners were removed. If none is left, it notifies
// those who wait for the session, and removes the row if it is not needed. The caller has
// touched s.
func (l *lifecycle) formerLeft(s *session) {
	if s.hasFormer() {
		return
	}
	s.extra.former = nil
	delete(l.held, s)
	l.freed(s)
	l.settle(s)
}

// freed notifies those who wait for the session if no former owner is left.
func (l *lifecycle) freed(s *session) {
	if l.eff != nil && !s.hasFormer() {
		l.eff.OwnersChanged = append(l.eff.OwnersChanged, s.client)
	}
}
