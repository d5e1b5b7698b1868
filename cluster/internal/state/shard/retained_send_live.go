package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file delivers live messages to a session that is getting retained ones. Package retainedsend says what each is to be,
// and is told what has become of it.

// live returns f for package retainedsend.
func (f *match) live(message *shoalpb.Message) retainedsend.Copy {
	return retainedsend.Copy{Message: message, From: f.from, QoS: f.qos, Retain: f.retain, Separate: f.separate, Subscriptions: 1 + int(f.overlaps)}
}

// leaveOrHold reports whether a copy is left to the session's sends, or held until they are done.
func (m *machine) leaveOrHold(f *match, message *shoalpb.Message, expired bool) bool {
	s, c := f.session, f.live(message)
	return m.sends.LeaveToSends(s.sends(), c) || !expired && m.sends.Hold(m.receiver(s), c, func(filter string) bool {
		i, has := s.subs.find(filter)
		return has && f.isFor(s.subs[i]) && (s.subs[i].options&optNoLocal == 0 || message.Publisher != s.client)
	})
}

// enqueueLive queues a copy for a session that has sends.
func (m *machine) enqueueLive(f *match, b **body.Body, e backlog.Entry) backlog.Placement {
	x := f.session.sends()
	if e.Message.Retain {
		m.sends.NoteLatest(x, e.Message)
		return m.enqueueRetained(f, b, e)
	}
	placement := m.enqueue(f.session, b, e)
	if placement.IsQueued() {
		m.sends.NoteLatest(x, e.Message)
	}
	return placement
}

// enqueueRetained is enqueueLive for a message with RETAIN, which may take the place of the one that a page would bring.
func (m *machine) enqueueRetained(f *match, b **body.Body, e backlog.Entry) backlog.Placement {
	s, x, c := f.session, f.session.sends(), f.live(e.Message)
	staysLive := m.sends.MustStayLive(m.receiver(s), c)
	isValue := !staysLive && m.sends.Replaces(x, c)
	switch {
	case staysLive: // a page brings the topic if this copy is dropped
		e.IsMoved, e.IsEvent = false, false
	case isValue:
		e.Flag |= queue.Retain | m.sends.ValueFlag(m.receiver(s))
	}
	placement := m.enqueue(s, b, e)
	switch {
	case !placement.IsQueued():
		m.sends.NoteDropped(x, c)
	case !staysLive:
		m.sends.NoteQueued(x, c, isValue, retainedsend.BodyNumber(&s.queue, *b))
	case m.sends.NoteStayedLive(m.receiver(s), c, retainedsend.BodyNumber(&s.queue, *b)):
		e.Flag |= queue.Retain | m.sends.ValueFlag(m.receiver(s))
		if m.queues.Fits(m.handle(s), 1, body.ContentBytes(e.Message)) && m.enqueue(s, b, e).IsQueued() {
			m.sends.NoteQueued(x, c, true, retainedsend.BodyNumber(&s.queue, *b))
		}
	}
	return placement
}

// mustQueueQoS0 reports whether a message whose effective QoS is 0 must go through the session's queue. It must if other
// QoS 0 messages wait there, or if a send has not reached its topic.
func (m *machine) mustQueueQoS0(s *session, name string) bool {
	return s.attached() && (s.queue.MayHaveQoS0() || m.sends.Awaits(s.sends(), name))
}
