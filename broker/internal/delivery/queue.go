package delivery

import (
	"math"
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file sends what is queued, and finishes what cannot be sent.

// queue is the state of the QoS 1 and 2 deliveries to a client, and of those of QoS 0 that wait with them.
type queue struct {
	session *session.Outbound
	window  flowcontrol.Window
	// checkAt is when checkWindow is due, 0 for never.
	checkAt time.Duration
	// lastProgress is, for a transient session, when its client last finished a message or had nothing queued. For a
	// durable one see Sender.LastProgress.
	lastProgress time.Duration
	lastAck      time.Duration // when the client last acknowledged something, if hasAcked
	hasAcked     bool
	firstQoS0    uint8       // counts the messages of QoS 0 while the session is being resumed
	sweptAt      uint8       // the low bits of the sweepInterval in which dropExpired has last run
	isDurable    bool        // Client.Durable, for End, which has no Env
	isMember     bool        // the client was sent a message of a Shared Subscription
	hasFinished  bool        // the client has finished a message that it got on this connection
	loanEnded    bool        // see loan.go
	hasFromShard bool        // OfferFromShard has added to what is queued now
	left         *leftShares // nil until the client leaves a Shared Subscription
	progress     progress    // only for a transient session
	// deadlines says when messages with a Message Expiry Interval expire.
	deadlines map[uint64]time.Duration
	// delayed is nil until a QoS 0 message has had to wait.
	delayed *delayedQoS0
	// extraBytes is the size of the contents of qos0Entries, early and delayed.
	extraBytes int
	// payloads has the large payloads of all these messages; nil before the first. See large.go.
	payloads *payloads.Holder

	// The other fields are only for durable sessions.

	shardBacklog *shardBacklog // nil unless the session has had a backlog
	// qos0Entries are retained messages of QoS 0 that wait for room in the output, in ascending order; lastQoS0Entry is the
	// highest number received.
	qos0Entries   []session.Delivery
	lastQoS0Entry uint64
	// early is nil unless deliveries have come before the client is ready for them: see early.go.
	early *earlyDeliveries
	// reports are the entries with Delivery.Report that were not in Ready.Sent yet.
	reports []uint64
	// refused has the QoS 2 deliveries that the shard counts as lost once their exchange is complete.
	refused map[uint64]Reason
	// readable and hold decide what becomes of denied messages: see queue_hold.go. hold is nil unless the queue waits.
	readable readable
	hold     *QueueHold
}

func (t *Turn) ensureQueue() *queue {
	if t.s.queue == nil {
		c := &t.env.Client // makeRoom limits the queue
		window := c.firstWindow()
		t.s.queue = &queue{session: session.NewOutbound(window.Size(), c.SentHi, math.MaxInt), window: window, isDurable: c.Durable}
	}
	return t.s.queue
}

// hasUnsent reports whether any packet is still to be sent.
func (q *queue) hasUnsent() bool {
	return q.hasWaitingLive() || len(q.qos0Entries) > 0 || q.postponed() != nil || q.session.Owed() < q.session.InFlight()
}

// toQueued returns a delivery as it waits in the queue. Its message is that of keep, and its Age stays true: Age plus the
// time is the age of the message.
func (t *Turn) toQueued(d *session.Delivery) session.Delivery {
	queued := *d
	queued.Age, queued.Message = d.Age-t.env.Now, t.keep(d)
	return queued
}

// setDeadline records when a message expires: the time that it waits here is deducted from its
// interval, like the time that it waited before ([MQTT-3.3.2-6]).
func (q *queue) setDeadline(seq uint64, d *session.Delivery, now time.Duration) {
	if d.Message == nil || d.Message.ExpiryMs == nil {
		return
	}
	if q.deadlines == nil {
		q.deadlines = make(map[uint64]time.Duration)
	}
	q.deadlines[seq] = now + remainingExpiry(d)
}

// remainingExpiry returns the rest of a delivery's Message Expiry Interval. The message must have
// one.
func remainingExpiry(d *session.Delivery) time.Duration {
	return time.Duration(min(*d.Message.ExpiryMs, maxExpiryMs))*time.Millisecond - d.Age
}

// unexpiredMessage returns the message of an unfinished delivery, with the rest of its Message Expiry
// Interval. ok is false if the message has expired.
func (t *Turn) unexpiredMessage(d *session.Delivery) (m *shoalpb.Message, ok bool) {
	at, expires := t.s.queue.deadlines[d.Seq]
	if !expires {
		return d.Message, true
	}
	if at <= t.env.Now {
		return nil, false
	}
	return withExpiry(d.Message, at-t.env.Now), true
}

// withExpiry returns m with another Message Expiry Interval.
func withExpiry(m *shoalpb.Message, left time.Duration) *shoalpb.Message {
	return &shoalpb.Message{
		Topic: m.Topic, Payload: m.Payload, Properties: m.Properties, Qos: m.Qos,
		Retain: m.Retain, ExpiryMs: new(uint64(left / time.Millisecond)), Publisher: m.Publisher, User: m.User,
	}
}

// sendQueued sends the queued messages for which there is room.
func (t *Turn) sendQueued() {
	q, c := t.s.queue, &t.env.Client
	if q == nil || !t.env.Serving || t.isGated() {
		return
	}
	for q.hasUnsent() && !t.env.isFull() {
		t.sendDelayed(false)
		if q.isQoS0EntryNext() {
			t.sendQoS0Entry()
			continue
		}
		s, ok := q.session.Next()
		if !ok {
			if q.session.Queued() > 0 && t.widenWindow() {
				continue
			}
			return
		}
		if s.Pubrel {
			t.writePubrel(s.ID, packet.CodeSuccess)
			t.applyWindow() // the client owes an answer again
			continue
		}
		if t.awaitsAnswer(&s.Delivery) {
			q.session.PutBack()
			t.ready.AwaitsAnswer = true
			return
		}
		allowed, waits := t.judgeQueued(&s.Delivery)
		if waits {
			q.session.PutBack()
			t.holdQueue()
			return
		}
		t.sendPostponed(&s.Delivery)
		if !c.Durable {
			t.ready.Counts.Queued--
		} else if c.RestoredSeq != 0 && s.Seq >= c.RestoredSeq && s.QoS == 2 && !s.Dup {
			t.writePubrel(s.ID, packet.CodeSuccess) // its PUBCOMP comes before PUBREC, and is ignored
		}
		if !t.sendPublish(&s, allowed) {
			continue
		}
		q.isMember = q.isMember || s.Share != ""
		waited := s.Age + t.env.Now
		t.noteSent(&s, waited, waited <= t.env.Now-c.ConnectedAt)
		if (c.Durable || s.Share == "") && len(s.Message.Payload) > maxKeptPayloadBytes {
			q.session.DropPayload(s.Seq)
		}
		if q.session.InFlight() > int(c.InitialWindow) {
			t.applyWindow()
		}
	}
}

// noteSent notes a message of QoS 1 or 2 that is in the output. isNew says that it came after the client connected.
func (t *Turn) noteSent(s *session.Send, waited time.Duration, isNew bool) {
	isTimed := isNew && !s.Retain && !s.Dup
	if !isTimed {
		waited = 0
	}
	t.note(Note{Kind: NoteSent, QoS: s.QoS, Dup: s.Dup, ID: s.ID, IsTimed: isTimed, Waited: waited, Message: s.Message})
}

// sendPublish puts a queued PUBLISH into the output and reports true. It reports false, and
// the delivery is finished, if the message has expired, is too large for the client, or the
// client may not receive it any more, even if it was sent before.
func (t *Turn) sendPublish(s *session.Send, allowed bool) bool {
	q, durable := t.s.queue, t.env.Client.Durable
	p := packet.Publish{Dup: s.Dup, QoS: packet.QoS(s.QoS), Retain: s.Retain, PacketID: s.ID, SubscriptionIDs: s.Identifiers}
	t.env.fill(&p, s.Message)
	if at, ok := q.deadlines[s.Seq]; ok {
		if s.Share == "" || durable { // otherwise the next member needs the deadline
			delete(q.deadlines, s.Seq)
		}
		left := at - t.env.Now
		if left <= 0 && t.mayExpire(&s.Delivery) { // [MQTT-3.3.2-5]; once begun, it goes on: [MQTT-4.3.3-7]
			t.discard(&s.Delivery, Expired)
			return false
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	switch {
	case !allowed:
		t.refuse(s, NotAuthorized)
		return false
	case !t.writePublish(&p):
		t.refuse(s, TooLarge)
		return false
	case s.Dup:
		t.ready.Counts.Redelivered++
	}
	if s.QoS > 0 && q.session.InFlight() == 1 {
		q.window.SentFirst(t.env.Now)
	} else if s.QoS > 0 && q.session.Owed() == 1 {
		q.window.WaitedForPubrel(t.env.Now)
	}
	if durable { // while it was queued, the session's shard counted it
		t.ready.Counts.Matched++
	}
	return true
}

// discard finishes a delivery without sending it.
func (t *Turn) discard(d *session.Delivery, reason Reason) {
	t.s.queue.session.Discard(d.Seq)
	delete(t.s.queue.deadlines, d.Seq)
	if lost := t.countDiscard(d, reason); t.env.Client.Durable { // [MQTT-3.1.2-25]: as if it had been delivered
		t.ready.Finished = append(t.ready.Finished, Finished{Seq: d.Seq, Lost: lost})
	}
}

// countDiscard counts a queued message that is not sent, and returns NotDropped. If the session's shard has to count
// it, the result is reason.
func (t *Turn) countDiscard(d *session.Delivery, reason Reason) Reason {
	m := d.Message
	if !t.env.Client.Durable {
		t.lose(m, reason)
		return NotDropped
	}
	if reason == NotAuthorized {
		if m.History != nil && !m.History.Allowed { // the subscription could never get it
			return NotDropped
		}
		if d.Denied { // the shard knows that this is no loss
			return reason
		}
		t.note(Note{Kind: NoteForbidden, Message: m})
	}
	if reason != Expired {
		t.ready.Counts.Matched++
		t.ready.Counts.DroppedInShard[reason]++
		t.ready.Counts.HasDrops = true
	}
	t.note(Note{Kind: NoteLost, Reason: reason, Message: m})
	return reason
}

// refuse finishes a delivery that the client may not receive. If it came through a
// Shared Subscription, another member gets it ([MQTT-3.1.2-25]), unless it has QoS 2 and an
// earlier connection may have sent it. Then the client may wait for PUBREL, and gets it as if its
// PUBREC had arrived. Otherwise it would take the next message with the same Packet Identifier for
// a repeat ([MQTT-4.3.3-10]).
func (t *Turn) refuse(s *session.Send, reason Reason) {
	q := t.s.queue
	if s.Dup && s.QoS == 2 {
		q.session.Pubrec(s.ID, false)
		delete(q.deadlines, s.Seq)
		if q.refused == nil {
			q.refused = map[uint64]Reason{}
		}
		q.refused[s.Seq] = t.countDiscard(&s.Delivery, reason)
		t.ready.Release = append(t.ready.Release, s.Seq)
		return
	}
	if s.Share == "" {
		t.discard(&s.Delivery, reason)
		return
	}
	d := s.Delivery
	if t.env.Client.Durable {
		t.ready.Counts.Matched++
	} else {
		m, ok := t.unexpiredMessage(&d)
		if !ok {
			t.discard(&s.Delivery, Expired)
			return
		}
		d.Message = m
	}
	q.session.Discard(s.Seq)
	delete(q.deadlines, s.Seq)
	t.passOn(d, reason == NotAuthorized)
}
