package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps a stored message of a Shared Subscription for which no member has room. It goes back to the queue that it
// came from, or else to the leftover session of its group. From there a Relieve moves it again.

// homeOf returns what is needed to give an entry back to s.
func homeOf(s *session, r *queue.Ref) *shoalpb.Home {
	return &shoalpb.Home{Client: s.client, Conn: s.conn, Qos: uint32(r.Flag.QoS()), Retain: r.Flag&queue.Retain != 0, Identifiers: r.From.IDs}
}

// takesMoved reports whether the home of a stored message, or a connected member, has room for it. The limits that queues share
// do not count: a move adds nothing to them, and a full disk would only send the message round and round. A member that gets
// too many is behind, which ends the move.
func (m *machine) takesMoved(s *session, size int) bool {
	if m.rules.MovesDropNothing {
		return s.queue.Len() == 0 || m.queues.FitsOwnLimits(m.handle(s), 1, size)
	}
	return !m.loadOf(s, size).IsFull
}

// memberTakesMoved is takesMoved for any member. One that is offline must keep room for new messages.
func (m *machine) memberTakesMoved(s *session, size int) bool {
	if s.attached() {
		return m.takesMoved(s, size)
	}
	return !m.loadOf(s, size).IsFull && !m.memberLoad(s).HalfFull
}

// seekKeeper makes a message due for the shard of its sharemove.Keeper.
func (m *machine) seekKeeper(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick) {
	p = sharemove.Again(p)
	p.Waits = true
	m.addDue(&due.Message{Body: m.useBody(b, message), Pick: p})
}

// keep gives the message of a pick that waits to its sharemove.Keeper.
func (m *machine) keep(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick) {
	qos, _, size := messageInfo(*b, message)
	name, home := sharemove.Keeper(p), p.Home
	s := m.sessions.byClient[name]
	switch {
	case !m.Owns(name): // its slot has just moved
		m.seekKeeper(b, message, p)
		return
	case home == nil && (s == nil || !s.durable || m.roleOf(s) != backlog.Leftover):
		s = m.createReserved(name, p.Owner, nil)
	case home != nil && (s == nil || !s.durable || s.conn != home.Conn || !m.takesMoved(s, size)):
		p = sharemove.Again(p)
		p.Home = nil
		m.seekKeeper(b, message, p)
		return
	}
	if home == nil {
		m.queues.RaisePolicy(m.handle(s), p.Policy)
	}
	if len(p.Passed) == 0 && (len(p.Without) > 0 || home.GetPassed()) {
		p = &shoalpb.Pick{Share: p.Share, Passed: []string{someTransient}, RulesEdit: p.RulesEdit}
	}
	found := match{session: s, from: &queue.Origin{IDs: home.GetIdentifiers(), Share: queue.PickText(p)}, qos: qos, retain: home.GetRetain()}
	found.isMoved = m.rules.MovesDropNothing
	if home != nil {
		found.qos = uint8(home.Qos)
		if !s.subs.Has(p.Share) {
			m.hints.shares.NoteLeft(s, p.Share)
		}
	}
	if m.deliverCopy(b, message, &found); home == nil && s.queue.Len() == 0 { // it has expired, or an older format has dropped it
		m.endReserved(s)
	}
}

// Handed returns how many stored messages of a Shared Subscription are on their way to a process.
func (m *machine) Handed(node string, boot uint64, share string) int {
	if box := m.outboxes.Find(&shoalpb.Target{Node: node, Boot: boot}); box != nil {
		return box.Stored(share)
	}
	return 0
}
