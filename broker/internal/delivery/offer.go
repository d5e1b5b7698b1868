package delivery

import (
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file takes the live messages of a transient session. The holder lends them until it has handled Ready, so a
// message that has to wait is copied.

// isPrompt reports whether a new message neither waits for others nor concerns a retained send.
func (s *Sender) isPrompt() bool {
	return (s.queue == nil || !s.queue.hasWaitingLive()) && s.retainedSends == nil
}

// TrySendQoS0 is OfferQoS0 or OfferSharedQoS0 if all that they would do is to send the message. Then it returns true, and
// the holder counts the message itself. w.Burst is needed only if the output is full.
func (s *Sender) TrySendQoS0(w *Wire, f *message.Fanout, retain bool, ids []uint32) (sent bool) {
	if !s.isPrompt() || w.Burst.Bytes > 0 && !w.Burst.Tracked && isLarge(outputBacklog(w)) {
		return false
	}
	return s.appendQoS0(w, f, retain, ids) == NotDropped
}

// TrySend is to Offer what TrySendQoS0 is to OfferQoS0. It needs no w.Burst.
func (s *Sender) TrySend(w *Wire, d *session.Delivery) (sent bool) {
	if s.queue == nil || !s.isPrompt() || !w.Serving || w.Gated || !mayStart(w, d) ||
		session.ContentBytes(d) > maxTriedBytes || !w.mayReceive(d.Message) || !s.fits(w, d) {
		return false
	}
	send, ok := s.queue.session.Start(d)
	if !ok {
		return false
	}
	p := packet.Publish{QoS: packet.QoS(d.QoS), Retain: d.Retain, PacketID: send.ID, SubscriptionIDs: d.Identifiers}
	w.fill(&p, d.Message)
	return s.appendPublish(w, &p)
}

// mayStart reports whether d may be sent without a copy in the queue: it cannot expire, no event needs it later, and
// the output has room.
func mayStart(w *Wire, d *session.Delivery) bool {
	return d.Message.ExpiryMs == nil && !w.Watched && !w.isFull()
}

// OfferQoS0 sends the message of f with QoS 0, lets it wait behind earlier messages, or drops it. live is nil
// if retained sends need not look at it.
func (t *Turn) OfferQoS0(f *message.Fanout, retain bool, ids []uint32, live *Live) {
	rs := t.s.retainedSends
	value, staysLive := rs.isReplacedBy(live.ifRetained(), t.env.Client.ID)
	if t.holdLive(f, session.Delivery{Retain: retain, Identifiers: ids, Message: f.Message}, live, value, staysLive) {
		return
	}
	live = live.ifRetained()
	rs.recordRetained(f.Message)
	if q := t.s.queue; !t.env.Client.Durable && (q != nil && q.hasWaitingLive() || t.mustAwaitGate(f.Message)) {
		d := session.Delivery{Retain: retain || value && !staysLive, Identifiers: ids, Message: f.Message, After: t.ensureQueue().session.LastSeq()}
		if t.noteQueueEnd(d.After); t.mustDelay(&d) {
			d.Message = f.Keep()
			if t.delay(d); staysLive && !retain {
				t.ready.Counts.Matched++
				d.Retain = true
				t.delay(d)
			}
			rs.recordLive(live, value)
			rs.recordPlain(d.Message)
			return
		}
		if !f.Message.Retain && t.mustGiveWay() {
			t.lose(f.Message, OutputFull)
			return
		}
	}
	reason := t.writeQoS0(f, retain || value && !staysLive, ids)
	if reason == NotDropped && staysLive && !retain {
		t.ready.Counts.Matched++
		reason = t.writeQoS0(f, true, ids)
	}
	if reason == NotDropped {
		rs.recordLive(live, value)
		rs.recordPlain(f.Message)
		return
	}
	if reason == OutputFull || reason == NoMemory { // a retained send cannot make up for the other reasons
		rs.recordMissed(live)
	}
	t.ready.MissedValue = t.ready.MissedValue || reason == Unconfirmed && f.Message.Retain
	t.lose(f.Message, reason)
}

// Offer sends d, which has the message of f, with QoS 1 or 2. If it has to wait, it is queued or dropped. live is as
// for OfferQoS0.
func (t *Turn) Offer(f *message.Fanout, d *session.Delivery, live *Live) {
	if !t.env.Serving {
		t.count(Closed)
		return
	}
	value, staysLive := t.s.retainedSends.isReplacedBy(live.ifRetained(), t.env.Client.ID)
	if t.holdLive(f, *d, live, value, staysLive) {
		return
	}
	live = live.ifRetained()
	t.s.retainedSends.recordRetained(f.Message)
	if staysLive = staysLive && !d.Retain; value && !staysLive {
		d.Retain, d.Value = true, true
	}
	if !t.env.mayReceive(d.Message) {
		t.count(NotAuthorized)
		return
	}
	taken := t.start(d)
	if !taken {
		d.Message = f.Keep()
		taken = t.enqueue(d)
	}
	if taken && staysLive {
		taken = t.repeatAsValue(f, *d)
	}
	switch _, maxBytes := t.env.Client.dropLimits(); {
	case taken:
		t.s.retainedSends.recordLive(live, value)
		t.s.retainedSends.recordPlain(f.Message)
	case session.ContentBytes(d) <= maxBytes: // a larger one never fits
		t.s.retainedSends.recordMissed(live)
	}
}

// repeatAsValue queues a live message once more, as the value that a retained send owes. Like those of pages, it pushes
// out no other. It returns false if the queue is above its limits.
func (t *Turn) repeatAsValue(f *message.Fanout, d session.Delivery) bool {
	if s, c := t.s.queue.session, &t.env.Client; s.Queued() > c.MaxQueuedMessages || s.QueuedBytes() > c.MaxQueuedBytes {
		return false
	}
	d.Retain, d.Value, d.Message = true, true, f.Keep()
	t.ready.Counts.Matched++
	t.enqueueUnlimited(&d)
	return true
}

// OfferSysValues sends the values of $SYS topics that match a new subscription, as its retained messages. It skips
// those without payload. id is the Subscription Identifier, 0 for none.
func (t *Turn) OfferSysValues(messages []*shoalpb.Message, filter string, id uint32) {
	f, ids := message.NewFanout(nil), identifiers(id)
	defer f.Free()
	for _, m := range messages {
		if len(m.Payload) == 0 || !topic.MatchOne(filter, m.Topic) {
			continue
		}
		f.Reset(m)
		t.ready.Counts.Matched++
		if reason := t.writeQoS0(f, true, ids); reason != NotDropped {
			t.count(reason)
		}
	}
}

// identifiers returns the Subscription Identifiers of a delivery for one subscription.
func identifiers(id uint32) []uint32 {
	if id == 0 {
		return nil
	}
	return []uint32{id}
}

// start sends a message that the client may receive, without queueing it. It returns false if that is not possible.
func (t *Turn) start(d *session.Delivery) bool {
	if t.s.Queued() > 0 || !mayStart(&t.env.Wire, d) || t.isGated() {
		return false
	}
	t.sendDelayed(false)
	s, ok := t.ensureQueue().session.Start(d)
	if ok && t.sendPublish(&s, true) {
		t.noteSent(&s, 0, true)
		t.noteOldest()
	}
	return ok
}

// enqueue queues a delivery, which must own its message, or drops it and returns false.
func (t *Turn) enqueue(d *session.Delivery) bool {
	if q := t.ensureQueue(); q.session.Queued() == 0 {
		q.lastProgress = t.env.Now
	}
	if t.updateLoan(); !t.makeRoom(d) {
		t.lose(d.Message, QueueFull)
		return false
	}
	t.checkOverflow()
	t.enqueueUnlimited(d)
	return true
}

// enqueueUnlimited queues a delivery, whatever the queue's limits are.
func (t *Turn) enqueueUnlimited(d *session.Delivery) {
	q := t.ensureQueue()
	seq := q.session.Enqueue(t.toQueued(d))
	t.ready.Counts.Queued++
	q.hasFromShard = q.hasFromShard && q.session.Queued() > 1
	q.setDeadline(seq, d, t.env.Now)
	t.sendQueued()
	if t.noteOldest(); t.hasUntrackedBacklog() {
		t.ready.Backlog = true
	}
	t.ready.Blocks = t.isBlocking()
}

// makeRoom drops the oldest queued messages until d fits, if the queue's policy allows that. It reports whether d fits.
// If a burst has left the queue above its limits, only as many messages are dropped as d needs. Retained messages for
// new subscriptions are never dropped.
func (t *Turn) makeRoom(d *session.Delivery) bool {
	c, q := &t.env.Client, t.s.queue
	size := session.ContentBytes(d)
	messages, bytes := c.dropLimits()
	if q.session.Queued() >= messages || q.session.QueuedBytes()+size > bytes {
		t.dropExpired()
	} else {
		q.window.Borrowed = 0
	}
	maxMessages, maxBytes := max(messages, q.session.Queued()), max(bytes, q.session.QueuedBytes())
	for q.session.Queued() >= maxMessages || q.session.QueuedBytes()+size > maxBytes {
		if t.queueTakesBurst(d) || t.mayBorrow(size) {
			return true
		}
		if size > bytes || q.session.ValueBytes()+size > maxBytes || !c.dropsOldest() {
			return false
		}
		oldest, ok := q.session.DropOldest()
		if !ok {
			return false
		}
		delete(q.deadlines, oldest.Seq)
		t.ready.Counts.Queued--
		t.recordLost(&oldest)
		t.lose(oldest.Message, Oldest)
	}
	return true
}

// queueTakesBurst reports whether a full queue takes d, because its client keeps acknowledging. With the policy block,
// the queue also takes the messages that arrive before their publishers are blocked.
func (t *Turn) queueTakesBurst(d *session.Delivery) bool {
	b, q := &t.env.Burst, t.s.queue
	takes := t.blocksPublishers() || t.env.Client.queueGrows() && t.env.Now-q.lastProgress < b.Patience
	return takes && b.HasMemory && q.session.Bytes()+session.ContentBytes(d) <= b.Bytes
}
