package shard

import (
	"math"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file connects sessions with package backlog, which owns their queues. It tells the store what it must know of a
// session, and carries out what the store reports.

// handle returns the queue of s for one call of the store.
func (m *machine) handle(s *session) backlog.Handle {
	return backlog.Handle{
		Queue: &s.queue, Row: s, Shares: &s.subs, Dropped: s.dropped(), DetachedAt: s.detachedAt, Role: m.roleOf(s),
		Durable: s.durable, Attached: s.attached(), HasBid: s.pendingBid() != nil, HoldsTail: s.holdsTail(), HasLight: m.rules.LightQoS0,
		DefaultIsAuto: m.limits.AutoPolicy, IsOffline: s.connector().IsOffline(),
	}
}

// handles visits the queues of all sessions, in no order.
func (m *machine) handles(yield func(backlog.Handle) bool) {
	for _, s := range m.sessions.byClient {
		if !yield(m.handle(s)) {
			return
		}
	}
}

// sessionOf returns the session of a row that the store names, nil for none.
func sessionOf(row statefile.Object) *session {
	s, _ := row.(*session)
	return s
}

// touch must come before each change of s. The next checkpoint then writes its row, and the entry ends with its hints.
func (m *machine) touch(s *session) { m.queues.Touch(&s.queue, s) }

// settle carries out what the store has done. It follows each command and proposal. Call it sooner only if the command goes
// on with retained sends, due messages or counters, or ends a session.
func (m *machine) settle() {
	changes := m.queues.Changes()
	for i := range changes.Events {
		e := &changes.Events[i]
		switch s := sessionOf(e.Row); e.Kind {
		case backlog.Lost:
			m.lose(s.client, e.Loss)
		case backlog.Deliverable:
			m.notifyReady(s)
		case backlog.RetainedDropped:
			m.sends.NotePushedOut(s.sends(), &e.Ref)
		case backlog.RetainedArrived:
			s.sends().NoteArrived(e.From, e.Ref.Body)
		case backlog.Diverted:
			m.addDue(&due.Message{Body: e.Ref.Body, Pick: queue.PickOf(e.Ref.From.Share)})
		case backlog.RecordsGone:
			m.sends.NoteRecordsLost(m.receiver(s), e.From, e.To, e.Loss.Reason == loss.Expired)
		case backlog.CursorMoved:
			if m.sends.NoteCursor(s.sends(), e.To) {
				m.notifyRetainedSent(s)
			}
		}
	}
	m.counters.Enqueued += changes.Enqueued
	m.counters.Acked += changes.Left[backlog.Acked]
	m.counters.Redispatched += changes.Left[backlog.PassedOn]
	m.counters.Transferred += changes.Left[backlog.Transferred]
	if changes.DiskUseRose {
		m.notifyDiskUse()
	}
	changes.Reset()
}

// enqueue offers a message to the queue of s. If it enters the head and *b is nil, *b becomes its body.
func (m *machine) enqueue(s *session, b **body.Body, e backlog.Entry) backlog.Placement {
	e.HeadOnly = *b != nil && *b == m.evictable
	placement := m.queues.Offer(m.handle(s), b, e)
	m.notifyStored(s, placement, *b, e.Message)
	m.settle()
	return placement
}

// forceEntry adds a message that has no body yet to the queue of s, whatever the limits say. b is nil for a record.
func (m *machine) forceEntry(s *session, e backlog.Entry) (b *body.Body) {
	placement := m.queues.Force(m.handle(s), &b, e)
	m.notifyStored(s, placement, b, e.Message)
	m.settle()
	return b
}

// admitQoS0 reports whether the queue of s has room for a message of QoS 0, which is lost otherwise.
func (m *machine) admitQoS0(s *session, message *shoalpb.Message) bool {
	admitted := m.queues.AdmitQoS0(m.handle(s), message)
	m.settle()
	return admitted
}

// discardQueue removes all messages when their session ends. Those of a Shared Subscription may go to another member.
func (m *machine) discardQueue(s *session) {
	isDeleted := m.rules.SafeMoves && m.roleOf(s) == backlog.Leftover // by an operator; they would only make a new one
	for seq, r := s.queue.Next(0, true); r != nil && !isDeleted; seq, r = s.queue.Next(seq+1, true) {
		m.redispatchEntry(s, seq, r)
	}
	m.leaveTail(s)
	m.queues.End(m.handle(s))
	m.settle()
}

// payDebt lets the longest queues pay for what others have got beyond the budget.
func (m *machine) payDebt() {
	m.queues.PayDebt(m.handles)
	m.settle()
}

func (m *machine) applyBudget(c *shoalpb.Budget) {
	if m.noteRoomMoved(); m.queues.SetBudget(c) {
		m.payDebt()
	}
}

// applyCut removes the unsent messages that came before a time, for an operator.
func (m *machine) applyCut(c *shoalpb.Cut) {
	if s := m.sessions.byClient[c.Client]; s != nil {
		m.queues.Cut(m.handle(s), c.BeforeMs)
	}
}

// applyGiveUp removes the oldest message of a queue, for an operator.
func (m *machine) applyGiveUp(c *shoalpb.GiveUp) {
	s := m.sessions.byClient[c.Client]
	if s == nil || !m.queues.GiveUp(m.handle(s), c) {
		return
	}
	// Nothing proves that the client has got the PUBREL. So it gets another, as after a restore, before the identifier is reused.
	const packetIDs = math.MaxUint16
	if x := s.ensureExtra(); x.restoredSeq == 0 || x.restoredSeq > c.Seq+packetIDs {
		x.restoredSeq = c.Seq + packetIDs
	}
}

// notifyStored tells a leader that traces messages that s has got one. b is its body if it is in the head.
func (m *machine) notifyStored(s *session, p backlog.Placement, b *body.Body, message *shoalpb.Message) {
	if m.eff == nil || !m.eff.TellStored || !p.IsQueued() {
		return
	}
	if p == backlog.InHead {
		message = b.Message
	}
	m.eff.Stored = append(m.eff.Stored, Lost{Client: s.client, Message: message})
}

// notifyReady adds s to eff.Ready, once. process.readyIndex finds the element without a search. It is
// never cleared, so an index is valid only if that element is for s.
func (m *machine) notifyReady(s *session) {
	eff := m.eff
	if eff == nil || s.owner == nil {
		return
	}
	r := ReadyRef{Client: s.client, Conn: s.conn, Node: s.owner.node, Boot: s.owner.boot, session: s}
	p := s.owner
	for int(s.place) >= len(p.readyIndex) {
		p.readyIndex = append(p.readyIndex, 0)
	}
	at := &p.readyIndex[s.place]
	if int(*at) < len(eff.Ready) && eff.Ready[*at].session == s {
		eff.Ready[*at] = r
		return
	}
	*at = uint32(len(eff.Ready))
	eff.Ready = append(eff.Ready, r)
}
