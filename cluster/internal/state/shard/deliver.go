package shard

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/outbox"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/sharemove"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file delivers messages: to the queues of matching sessions in this shard, to the retained store,
// and to the outboxes for other targets.
//
// Many functions take a message and b, a pointer to its stored body. *b is nil until the first queue or
// outbox stores the message; all later ones share that body. If the message was evicted from memory,
// message is nil and *b is set.

// applyAppend adds a message to the queues of all matching sessions. A full queue is
// counted, but normally does not change the answer: the limit is that subscriber's, and the
// publisher's message was accepted. Only if the subscriber's policy is to reject is the
// publisher told, although the others got the message. An outbox is not told, because its
// message was acknowledged to the publisher long ago.
func (m *machine) applyAppend(c *shoalpb.Append) *shoalpb.Answer {
	if m.lacksRoom(c) {
		m.queues.NoteRefusal(m.histories.HasOverfull())
		return refuse(shoalpb.Code_CODE_NO_ROOM)
	}
	m.isFromNode = m.current.batch.Node != ""
	defer func() { m.isFromNode = false }()
	var b *body.Body
	if rejected := m.deliver(&b, c.Message, c.Picks); rejected && m.isFromNode {
		return refuse(shoalpb.Code_CODE_QUEUE_FULL)
	}
	return nil
}

// applyLive applies a message that MatchVolatile has marked with Volatile.Joins.
func (m *machine) applyLive(c *shoalpb.Live) {
	if s := m.sessions.byClient[c.Client]; s.history() != nil && !m.queues.IsFrozen() {
		m.storeInHistory(s, c.Message, false)
	} else if s := m.receiverOf(c); s != nil && !m.isPaused() {
		m.deliverLive(s, c.Message)
	} else if m.eff != nil {
		m.eff.Detached = append(m.eff.Detached, Lost{Client: c.Client, Message: c.Message})
	}
}

// distribute sends a message to targets: to this shard's own sessions at once, to other targets through
// their outboxes. waiter, if not nil, waits for the answers.
func (m *machine) distribute(b **body.Body, message *shoalpb.Message, targets []*shoalpb.Target, picks []*shoalpb.TargetPick, waiter *outbox.Waiter) {
	for _, t := range targets {
		own := picksOf(t, picks)
		switch t := m.presentTarget(t); {
		case t.Node == "" && t.Group == m.cfg.Group:
			m.deliver(b, message, own)
		case m.processes.isDead(t):
			m.handleDeadTarget(t.Node, b, message, own, false)
		default:
			m.pushOutbox(t, outbox.Entry{Body: m.useBody(b, message), Picks: own, Waiter: waiter})
		}
	}
}

// distributeRetained stores a retained message in the register of its topic, which belongs
// to shard group. If that is this shard, it does so at once, and ok is false if there is no
// room. Otherwise it adds the message to the outbox for that shard, and returns the entry
// to wait for.
func (m *machine) distributeRetained(b **body.Body, message *shoalpb.Message, group uint32, waiter *outbox.Waiter) (p outbox.Pending, ok bool) {
	if group == m.cfg.Group {
		if ok = m.retain(b, message, message.Qos == 2); !ok {
			m.countRefusal(shoalpb.Code_CODE_RETAIN_FULL)
		}
		return outbox.Pending{}, ok
	}
	return m.pushOutbox(&shoalpb.Target{Group: group}, outbox.Entry{Body: m.useBody(b, message), Retain: true, Waiter: waiter}), true
}

// picksOf returns the picks for t.
func picksOf(t *shoalpb.Target, all []*shoalpb.TargetPick) (own []*shoalpb.Pick) {
	for _, p := range all {
		if outbox.CompareTargets(p.Target, t) == 0 {
			own = append(own, p.Pick)
		}
	}
	return own
}

// deliver gives a message to all matching sessions, and to one member for each pick. An expired message
// is counted as enqueued and expired ([MQTT-3.3.2-5]). rejected reports whether a session rejected the
// message.
func (m *machine) deliver(b **body.Body, message *shoalpb.Message, picks []*shoalpb.Pick) (rejected bool) {
	m.counters.Appended++
	if *b != nil { // the message was stored before
		message = (*b).Remaining(m.now.Clock)
	}
	if len(picks) == 0 || !picks[0].Only {
		if message.Retain {
			m.sends.Cache().Forget(message.Topic)
		}
		copies := m.matcher.match(&m.filters.plain, message, m.limits.SeparateCopies)
		if copies = m.storeInHistories(message, copies); m.sessions.connectorRows > 0 {
			copies = slices.DeleteFunc(copies, func(f match) bool {
				return f.session.connector().Excludes(message.Topic) || m.leaveOut(f.session, message)
			})
		}
		stored, stamped := m.forConnectors(b, message, copies)
		rejected = m.deliverCopies(stored, stamped, copies)
		m.matcher.clear()
	}
	for _, p := range picks {
		rejected = m.deliverPick(b, message, p) || rejected
	}
	m.payDebt()
	return rejected
}

// deliverCopies gives the copies of a message to their sessions. The state must not depend on the order of the sessions.
func (m *machine) deliverCopies(b **body.Body, message *shoalpb.Message, copies []match) (rejected bool) {
	// A copy may push an earlier copy out of a short queue. If that freed the body, the message would
	// be stored again under another number, depending on the order of the sessions. held prevents that.
	var held *body.Body
	for i := range copies {
		if copies[i].qos > 0 {
			m.queues.Expect(m.handle(copies[i].session))
		}
	}
	m.queues.BeginFanOut(message)
	for i := range copies {
		if message.Qos == 0 && m.rules.ConnectorsBoundQoS0 && m.dropAtBlockingConnector(copies[i].session, message) {
			continue
		}
		if copies[i].extra && held == nil && *b != nil {
			held = m.useBody(b, message)
		}
		rejected = m.deliverCopy(b, message, &copies[i]) || rejected
	}
	m.queues.EndFanOut()
	if held != nil {
		m.bodies.Drop(held)
	}
	return rejected
}

// deliverPick gives a message to one member of a Shared Subscription. If no member in this shard can
// take it, it becomes due.
func (m *machine) deliverPick(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick) (rejected bool) {
	if p.Waits {
		m.keep(b, message, p)
		return false
	}
	qos, retain, size := messageInfo(*b, message)
	isLastResort := !p.Only && sharemove.IsLastResort(p)
	if isLastResort {
		p = proto.CloneOf(p)
		p.Passed = nil
	}
	sub, ok := m.shares.TakeTurn(p, qos, m.loads(size))
	if !ok {
		m.handleNoMember(b, message, p, qos)
		return false
	}
	if !p.Only && !isLastResort && m.shares.IsBarred(p.Share, sub.session.client) && min(qos, sub.options.qos()) > 0 {
		m.passFromBarred(b, message, sub)
		return false
	}
	if p.Stored && !m.memberTakesMoved(sub.session, size) {
		m.seekKeeper(b, message, p)
		return false
	}
	if from := m.current.batch.GetGroup(); p.Returnable && !p.Stored && from != 0 && m.loadOf(sub.session, size).IsFull {
		m.pushOutbox(&shoalpb.Target{Group: from}, outbox.Entry{Body: m.useBody(b, message), Picks: []*shoalpb.Pick{sharemove.Again(p)}})
		return false
	}
	isMoved := m.rules.MovesDropNothing && p.Stored
	if m.rules.MarksTransientPasses && len(p.Without) > 0 && len(p.Passed) == 0 { // the entry keeps only Passed
		p = &shoalpb.Pick{Share: p.Share, Only: p.Only, Passed: []string{someTransient}, RulesEdit: p.RulesEdit}
	}
	if m.eff != nil && message != nil {
		m.shares.NoteTaker(p.Share, message.Topic, &sub.session.client)
	}
	found := match{
		session: sub.session, from: sub.originFor(p), qos: min(qos, sub.options.qos()), retain: retain && sub.options&optRetainAsPublished != 0,
		// A redispatched message may have been evicted from memory, and the leader reads only queue entries
		// back from disk.
		queued: m.rules.QueuesPassedOn && p.Only, isMoved: isMoved,
	}
	return m.deliverCopy(b, message, &found)
}

// handleNoMember handles a message for which this shard has no suitable member: the leader must
// look for one elsewhere. If members have passed the message on, the pick must exclude this
// shard, because the directory still counts them as members here.
func (m *machine) handleNoMember(b **body.Body, message *shoalpb.Message, p *shoalpb.Pick, qos uint8) {
	if sharemove.WasRefused(p) {
		p = Without(&shoalpb.Target{Group: m.cfg.Group}, p)
	}
	m.redispatch(b, message, p, qos)
}

// handleDeadTarget handles a message for a dead process. The process's own subscribers are gone, but
// for each pick another member gets the message if MayReplace allows it. sent says that the message may
// have reached the process.
func (m *machine) handleDeadTarget(node string, b **body.Body, message *shoalpb.Message, picks []*shoalpb.Pick, sent bool) {
	qos, _, _ := messageInfo(*b, message)
	for _, p := range picks {
		if MayReplace(p, qos, sent) {
			m.redispatch(b, message, p, qos)
		}
	}
	if len(picks) == 0 || !picks[0].Only || !MayReplace(picks[0], qos, sent) {
		m.loseOne("", loss.NodeDead)
	}
	m.noteSkipped(node, *b, message)
}

// deliverCopy gives one copy of a message to its session.
func (m *machine) deliverCopy(b **body.Body, message *shoalpb.Message, f *match) (rejected bool) {
	expired := *b != nil && (*b).IsExpired(m.now.Clock) || *b == nil && message.ExpiryMs != nil && *message.ExpiryMs == 0
	mayBeLive := f.session.sends() != nil && !f.from.IsShared()
	switch {
	case mayBeLive && !f.wasHeld && m.leaveOrHold(f, message, expired):
		return false
	case expired && f.session.connector() == nil: // see backlog.Connector
		if f.qos > 0 {
			m.counters.Enqueued++
			m.loseOne(f.session.client, loss.Expired)
		}
		return false
	case f.qos == 0 && !f.queued:
		m.deliverQoS0(f, b, message)
		return false
	}
	if c := f.session.connector(); c.IsOverlapping(f.session.readers()) {
		m.touch(f.session)
		c.NoteQueued(message, m.now.Clock)
	}
	e := backlog.Entry{Message: message, From: f.from, Flag: m.entryFlags(f), IsMoved: f.isMoved, IsEvent: m.isEvent(f, message)}
	if mayBeLive {
		return m.enqueueLive(f, b, e) == backlog.Rejected
	}
	return m.enqueue(f.session, b, e) == backlog.Rejected
}

// isEvent reports whether a shard has published a message itself. All else that shards send was acknowledged: QoS 2, and what
// members of Shared Subscriptions pass on. A Will of QoS 2 cannot be told from that.
func (m *machine) isEvent(f *match, message *shoalpb.Message) bool {
	return !m.isFromNode && !f.from.IsShared() && (message.Qos < 2 || topic.IsSystem(message.Topic))
}

// entryFlags returns the flags of the queue entry for f.
func (m *machine) entryFlags(f *match) queue.Flag {
	flag := queue.Flag(f.qos) | m.lightFlag(f)
	if f.retain {
		flag |= queue.Retain
	}
	return flag
}

// sendVolatile passes a QoS 0 delivery to the leader, which may lose it.
func (m *machine) sendVolatile(f *match, message *shoalpb.Message) {
	s := f.session
	if !s.attached() && !s.isKept() {
		return
	}
	if message == nil { // a redispatched message: see deliverPick
		if m.eff != nil {
			m.eff.VolatileLost = append(m.eff.VolatileLost, Lost{Client: s.client})
		}
		return
	}
	if !m.rules.QueuesQoS0 && !f.from.IsShared() && message.Retain && s.sends().IsSending() {
		m.touch(s)
		m.sends.NoteQueued(s.sends(), f.live(message), false, 0)
	}
	if m.eff != nil {
		m.eff.Volatile = append(m.eff.Volatile, f.volatile(message))
	}
}

// deliverLive gives s a message that was forwarded outside the log, but must be ordered with a retained send.
// It may have been published with QoS 1 or 2, if the shard's route had QoS 0 until a moment ago.
func (m *machine) deliverLive(s *session, message *shoalpb.Message) {
	defer m.matcher.clear()
	var b *body.Body
	copies := m.matcher.match(&m.filters.plain, message, m.limits.SeparateCopies)
	_, message = m.forConnectors(&b, message, copies)
	for _, f := range copies {
		if f.session == s && !m.leaveOut(s, message) && !m.dropAtBlockingConnector(s, message) {
			m.deliverCopy(&b, message, &f)
		}
	}
}

// MatchVolatile visits the deliveries of a QoS 0 message to connected durable sessions: the
// copies for each matching session, and one to a member of each Shared Subscription in picks. It
// returns the picks for which there is no member.
func (m *machine) MatchVolatile(message *shoalpb.Message, picks []*shoalpb.Pick, yield func(Volatile) bool) (missed []*shoalpb.Pick) {
	mt := matchers.Get().(*matcher)
	defer matchers.Put(mt)
	defer mt.clear()
	var found []match
	if len(picks) == 0 || !picks[0].Only {
		found = mt.match(&m.filters.plain, message, m.limits.SeparateCopies)
	}
	for i := range found {
		if s := found[i].session; s.connector() != nil || s.history() != nil {
			if !s.connector().Excludes(message.Topic) && !yield(Volatile{Client: s.client, Message: message, Connector: true}) {
				return missed
			}
			continue
		}
		if s := found[i].session; !s.attached() && !s.isKept() {
			continue
		}
		v := m.volatileFor(&found[i], message)
		v.Joins = m.mustTakeLog(found[i].session, message)
		if !yield(v) {
			return missed
		}
	}
	for _, p := range picks {
		sub, ok := m.shares.Choose(p, 0, m.loads(0))
		if !ok {
			missed = append(missed, p)
			continue
		}
		f := match{session: sub.session, from: sub.originFor(p), retain: message.Retain && sub.options&optRetainAsPublished != 0}
		if !yield(f.volatile(message)) {
			break
		}
	}
	return missed
}

// messageInfo returns the properties of a message that are known even if it was evicted from memory.
func messageInfo(b *body.Body, message *shoalpb.Message) (qos uint8, retain bool, size int) {
	if b != nil {
		return b.QoS, b.Retain, int(b.Size)
	}
	return uint8(message.Qos), message.Retain, body.ContentBytes(message)
}
