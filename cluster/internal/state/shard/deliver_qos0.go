package shard

import (
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file gives live messages whose effective QoS is 0 to the sessions of clients. They never enter a queue, where they
// would take the place of acknowledged ones. The leader passes them to the client's node, which keeps them in order with
// the queue. DESIGN.md has the reasons.

// deliverQoS0 gives a message whose effective QoS is 0 to one session.
func (m *machine) deliverQoS0(f *match, b **body.Body, message *shoalpb.Message) {
	s := f.session
	if !m.rules.QueuesQoS0 || message == nil || f.from.IsShared() {
		m.sendVolatile(f, message)
		return
	}
	if message.Retain {
		m.sends.NoteLatest(s.sends(), message)
	}
	switch {
	case !m.rules.LightQoS0:
		m.queueQoS0(f, b, message)
	case !s.attached() && !s.isKept():
	case isValue(message):
		m.sendValue(f, message)
	default:
		m.sendPlain(f, message)
	}
}

// isValue reports whether a message replaces the retained one of its topic. That includes a deletion.
func isValue(message *shoalpb.Message) bool { return message.Retain && !topic.IsSystem(message.Topic) }

// sendValue passes on a retained message. It may take the place of the one that a page has yet to bring.
func (m *machine) sendValue(f *match, message *shoalpb.Message) {
	s, c := f.session, f.live(message)
	m.touch(s)
	isFirst := m.sends.Replaces(s.sends(), c)
	if isFirst && m.sends.MustStayLive(m.receiver(s), c) {
		m.sendNumbered(f.volatile(message), s)
	}
	v := f.volatile(message)
	v.Retain = v.Retain || isFirst
	m.sendNumbered(v, s)
	m.sends.NoteQueued(s.sends(), c, isFirst, 0)
}

// sendNumbered counts a retained message, and keeps it for a while in case it is lost on its way.
func (m *machine) sendNumbered(v Volatile, s *session) {
	x := s.ensureExtra()
	x.values++
	v.Values, v.IsValue, v.Ordered, v.After = x.values, true, true, s.newestEntry()
	m.keepRecent(s, &v)
	m.passOn(v)
}

// sendPlain passes on a message without RETAIN. If a retained one of its topic may have to be sent again, so may this one.
func (m *machine) sendPlain(f *match, message *shoalpb.Message) {
	s := f.session
	if m.mustQueueQoS0(s, message.Topic) {
		m.sends.NoteLatest(s.sends(), message)
	}
	v := m.volatileFor(f, message)
	if v.FollowsValue {
		m.keepRecent(s, &v)
	}
	m.passOn(v)
}

// volatileFor returns the delivery of a message that is no value.
func (m *machine) volatileFor(f *match, message *shoalpb.Message) Volatile {
	s, v := f.session, f.volatile(message)
	if !m.rules.LightQoS0 {
		return v
	}
	v.FollowsValue = v.Values > 0 && m.recent.HasTopic(message.Topic)
	if s.queue.MayHaveQoS0() { // a page has queued values, which this message may replace
		v.Ordered, v.After = true, s.newestEntry()
	}
	return v
}

func (m *machine) passOn(v Volatile) {
	if m.eff != nil {
		v.AtMs = m.now.Clock
		m.eff.Volatile = append(m.eff.Volatile, v)
	}
}

// mustTakeLog reports whether apply has to see a QoS 0 message for s that has come outside the log.
func (m *machine) mustTakeLog(s *session, message *shoalpb.Message) bool {
	switch {
	case topic.IsSystem(message.Topic): // with QoS 0 these are never retained in a shard
		return false
	case m.rules.LightQoS0:
		return message.Retain || s.sends().IsSending() && m.mustQueueQoS0(s, message.Topic) || s.sends().MayHold(message.Topic)
	}
	return m.mustQueueQoS0(s, message.Topic) || m.queuesRetained(s, message)
}

// endQoS0 forgets what was only for the connection of s, which ends. The caller has touched s.
func (m *machine) endQoS0(s *session) {
	if s.extra != nil && s.extra.values > 0 {
		s.extra.values = 0
		m.recent.Remove(s)
	}
	h := m.handle(s)
	if !m.rules.LightQoS0 || !h.MayHaveQoS0() {
		return
	}
	// The values of pages go too: the node may have held back newer ones, which end with the connection. An acknowledged
	// message of a Shared Subscription stays for another member.
	for seq, r := h.Next(0, false); r != nil; seq, r = h.Next(seq+1, false) {
		if !r.Flag.IsLight() || r.From.IsShared() && r.Body.QoS > 0 {
			continue
		}
		if m.eff != nil && seq > h.SentHi() {
			m.eff.Detached = append(m.eff.Detached, Lost{Client: s.client, Message: r.Body.Message})
		}
		m.queues.Finish(h, seq, backlog.Acked)
	}
}

// lightFlag returns the flag that frees a queue entry of QoS 0 from the limits of acknowledged ones.
func (m *machine) lightFlag(f *match) queue.Flag {
	if m.rules.LightQoS0 && f.qos == 0 {
		return queue.Value
	}
	return 0
}

// ReachesNobody reports whether a batch has only messages that would change nothing, because their subscribers
// would get them with QoS 0, and are offline. Such a batch need not be committed.
func (m *machine) ReachesNobody(b *shoalpb.Batch) bool {
	if !m.rules.LightQoS0 || m.isPaused() || m.sessions.loading != nil || b.Fence > m.streams.FenceNumber() || b.Boot < m.streams.MinBoot(b.Node) {
		return false
	}
	mt := matchers.Get().(*matcher)
	defer matchers.Put(mt)
	defer mt.clear()
	for _, c := range b.Commands {
		if c.Append == nil || len(c.Append.Picks) > 0 {
			return false
		}
		for _, f := range mt.match(&m.filters.plain, c.Append.Message, false) {
			if s := f.session; f.qos > 0 || s.owner != nil || s.sends().IsSending() || s.connector() != nil || s.history() != nil {
				return false
			}
		}
		mt.clear()
	}
	return true
}

// keepRecent keeps a delivery for ValuesAfter.
func (m *machine) keepRecent(s *session, v *Volatile) {
	m.recent.Add(s, retained.Delivery{
		Message: v.Message, Identifiers: v.Identifiers, Values: v.Values, After: v.After, AtMs: m.now.Clock, IsValue: v.IsValue, Retain: v.Retain, Ordered: v.Ordered,
	})
}

// connected returns the session of a connection, even while its process is fenced; nil if it has none.
func (m *machine) connected(client string, conn uint64) *session {
	if s := m.sessions.byClient[client]; s != nil && s.owner != nil && s.conn == conn {
		return s
	}
	return nil
}

// Values returns how many retained messages a connection was sent with QoS 0: see Volatile.Values.
func (m *machine) Values(client string, conn uint64) uint64 {
	if s := m.connected(client, conn); s != nil {
		return s.values()
	}
	return 0
}

// ValuesAfter visits the deliveries that a connection has missed if it has only got so many values, as they are at the
// time now. They begin with a value. Values may be left out if a newer one of their topic follows. If others are gone,
// ValuesAfter visits nothing, and returns false.
func (m *machine) ValuesAfter(client string, conn, values, now uint64, yield func(Volatile) bool) (complete bool) {
	s := m.connected(client, conn)
	if s == nil || s.values() <= values {
		return true
	}
	missed, complete := m.recent.After(s, values)
	for _, x := range missed {
		message := x.Message
		if waited := now - min(now, x.AtMs); message.ExpiryMs != nil && waited >= 1000 { // [MQTT-3.3.2-6]
			message = shoalpb.Clone(message)
			message.ExpiryMs = new(*message.ExpiryMs - min(*message.ExpiryMs, waited))
		}
		if !yield(Volatile{
			Client: s.client, Conn: conn, Node: s.owner.node, Boot: s.owner.boot, Identifiers: x.Identifiers, After: x.After, Retain: x.Retain,
			Values: x.Values, AtMs: x.AtMs, IsValue: x.IsValue, Ordered: x.Ordered, Message: message,
		}) {
			break
		}
	}
	return complete
}

// The rest of this file is for the formats 12 to 16, in which such messages may enter the queue.

// queueQoS0 is deliverQoS0 for those formats. A message that enters the queue never pushes out another one.
func (m *machine) queueQoS0(f *match, b **body.Body, message *shoalpb.Message) {
	s, c := f.session, f.live(message)
	if !m.queuesRetained(s, message) && !m.mustQueueQoS0(s, message.Topic) {
		m.sendVolatile(f, message)
		return
	}
	if !m.admitQoS0(s, message) {
		if message.Retain {
			m.sends.NoteDropped(s.sends(), c)
		}
		return
	}
	e := backlog.Entry{Message: message, From: f.from, Flag: m.entryFlags(f)}
	if m.sends.MustStayLive(m.receiver(s), c) {
		m.enqueueRetained(f, b, e)
		return
	}
	isValue := m.sends.Replaces(s.sends(), c)
	if isValue {
		e.Flag |= queue.Retain | m.sends.ValueFlag(m.receiver(s))
	}
	m.enqueue(s, b, e)
	if message.Retain {
		m.sends.NoteQueued(s.sends(), c, isValue, retainedsend.BodyNumber(&s.queue, *b))
	} else {
		m.sends.NoteLatest(s.sends(), message)
	}
}

// queuesRetained reports whether a message for a QoS 0 subscription is queued because it has RETAIN. A client that stays
// connected through an election or a fence would otherwise keep the value that this one replaces.
func (m *machine) queuesRetained(s *session, message *shoalpb.Message) bool {
	return m.rules.QueuesRetained && message.Retain && (s.attached() || s.isKept()) && !topic.IsSystem(message.Topic) &&
		m.queues.Fits(m.handle(s), 1, body.ContentBytes(message))
}
