package broker

import (
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// outgoing is the state of the QoS 1 and 2 deliveries to a client, guarded by
// the connection's lock.
type outgoing struct {
	session *session.Outbound
	window  flowcontrol.Window
	// progressed is when the client of a transient session last acknowledged something, or had nothing queued, by
	// metrics.clock.
	progressed time.Duration
	inShard    *shardBacklog // nil unless a durable session has had a backlog
	lags       bool          // it is among the node's laggards
	// deadlines says when messages with a Message Expiry Interval expire.
	deadlines map[uint64]time.Time
	// replayed are retained messages of QoS 0 for a durable session that wait for room in the
	// output, in ascending order; replayedTo is the highest number received.
	replayed   []session.Delivery
	replayedTo uint64
	// held are entries that wait for SUBACK. heldSince is when the first one came; the Age of
	// all is relative to it.
	held      []session.Delivery
	heldSince time.Time
	// reports are the entries with Delivery.Report for which Link.Sent was not called yet.
	reports []uint64
	// apart is the size of the contents of replayed and held.
	apart int
	// finished are the finished deliveries that unlock reports to the shard.
	finished []finishing
}

// finishing is a finished delivery: it belongs to a durable session, or another member of its
// Shared Subscription will get the message.
type finishing struct {
	seq     uint64
	expired bool              // before it was sent
	begun   bool              // it is not finished: PUBREL comes next, see refuseDelivery
	passed  *session.Delivery // the delivery for another member, or nil
}

// outgoingState returns the state, and creates it at the first call. Locked.
func (c *subscriber) outgoingState() *outgoing {
	if c.outgoing == nil {
		a := c.accepted // makeRoom limits the queue
		c.outgoing = &outgoing{session: session.NewOutbound(a.window, a.sentHi, math.MaxInt), window: flowcontrol.NewWindow(a.window, a.mostWindow)}
	}
	return c.outgoing
}

// expire records when a message expires: the time that it waits here is deducted from its
// interval, like the time that it waited before ([MQTT-3.3.2-6]).
func (out *outgoing) expire(seq uint64, d *session.Delivery) {
	if d.Message == nil || d.Message.ExpiryMs == nil {
		return
	}
	if out.deadlines == nil {
		out.deadlines = make(map[uint64]time.Time)
	}
	out.deadlines[seq] = time.Now().Add(remaining(d))
}

// remaining returns the rest of a delivery's Message Expiry Interval. The message must have
// one.
func remaining(d *session.Delivery) time.Duration {
	return time.Duration(min(*d.Message.ExpiryMs, maxExpiryMs))*time.Millisecond - d.Age
}

// take handles an entry of a durable session's queue. now is the time by metrics.clock.
func (out *outgoing) take(d *session.Delivery, now time.Duration) {
	switch {
	case d.QoS == 0: // of a replay; it is in the queue to limit its speed
		out.replay(*d)
	case out.session.Deliver(stamped(*d, now)) && !d.Released:
		out.expire(d.Seq, d)
	}
}

// stamped returns a delivery for out.session. There the Age is relative to metrics.clock: the
// sum of both is the age of the message.
func stamped(d session.Delivery, now time.Duration) session.Delivery {
	d.Age -= now
	return d
}

// hold keeps an entry, and with it all later ones, until SUBACK is in the output: most
// clients expect retained messages after SUBACK. The number of entries is bounded, because a
// shard sends only a limited number of unfinished messages.
func (out *outgoing) hold(d *session.Delivery) {
	if n := len(out.held); n == 0 {
		out.heldSince = time.Now()
	} else if d.Seq <= out.held[n-1].Seq { // sent again by a new leader
		return
	}
	held := *d
	held.Age -= time.Since(out.heldSince)
	out.held = append(out.held, held)
	out.apart += session.ContentBytes(d)
}

// replay handles a retained message of QoS 0 from a durable session's queue.
func (out *outgoing) replay(d session.Delivery) {
	if d.Seq <= out.replayedTo {
		return
	}
	out.replayedTo = d.Seq
	out.expire(d.Seq, &d)
	out.replayed = append(out.replayed, d)
	out.apart += session.ContentBytes(&d)
}

// left returns the message of an unfinished delivery, with the rest of its Message Expiry
// Interval. ok is false if the message has expired.
func (out *outgoing) left(d *session.Delivery) (m *shoalpb.Message, ok bool) {
	at, expires := out.deadlines[d.Seq]
	if !expires {
		return d.Message, true
	}
	left := time.Until(at)
	if left <= 0 {
		return nil, false
	}
	ms := uint64(left / time.Millisecond)
	return &shoalpb.Message{
		Topic: d.Message.Topic, Payload: d.Message.Payload, Properties: d.Message.Properties, Qos: d.Message.Qos,
		Retain: d.Message.Retain, ExpiryMs: &ms, Publisher: d.Message.Publisher,
	}, true
}

// enqueue queues a delivery for a transient session, or drops and counts it. Locked.
func (c *subscriber) enqueue(d session.Delivery) bool {
	out, now := c.outgoingState(), c.node.metrics.clock()
	if out.session.Queued() == 0 {
		out.progressed = now
	}
	if !c.makeRoom(&d) {
		c.node.lose(c.accepted.client, d.Message, dropQueueFull)
		return false
	}
	c.push(d, now)
	return true
}

// push queues a delivery for a transient session, whatever the queue's limits are. now is the time by
// metrics.clock. Locked.
func (c *subscriber) push(d session.Delivery, now time.Duration) {
	seq := c.outgoing.session.Enqueue(stamped(d, now))
	c.node.metrics.queued.Add(1)
	c.outgoing.expire(seq, &d)
	c.pumpQueue(now)
	c.noteBacklog()
}

// start sends a message to a transient session without queueing it. It returns false, and does
// nothing, if the message has to wait, or somebody needs it later. Locked.
func (c *subscriber) start(d *session.Delivery) bool {
	if d.Message.ExpiryMs != nil || c.io.Pending() >= c.node.config.MaxOutputBytes || c.node.isWatched() {
		return false
	}
	s, ok := c.outgoingState().session.Start(d)
	if ok && c.sendPublish(&s) {
		measure(c, &s, 0, false)
	}
	return ok
}

// makeRoom drops the oldest queued messages of a transient session until d fits, if the
// queue's policy allows that. It reports whether d fits. A queue that a burst has left above its limits
// does not grow, and loses no more than makes room for d. The retained messages for new subscriptions
// stay. Locked.
func (c *subscriber) makeRoom(d *session.Delivery) bool {
	config, out := c.accepted.bounds.Limits, c.outgoing
	size := session.ContentBytes(d)
	most, mostBytes := max(config.MaxQueuedMessages, out.session.Queued()), max(config.MaxQueuedBytes, out.session.QueuedBytes())
	for out.session.Queued() >= most || out.session.QueuedBytes()+size > mostBytes {
		if c.queueTakesBurst(d) {
			return true
		}
		if size > config.MaxQueuedBytes || out.session.ValueBytes()+size > mostBytes || config.Queue.GetPolicy() != shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST {
			return false
		}
		oldest, ok := out.session.DropOldest()
		if !ok {
			return false
		}
		delete(out.deadlines, oldest.Seq)
		c.node.metrics.queued.Add(-1)
		if oldest.Message.Retain && oldest.Share == "" {
			c.replays.miss(&liveMark{message: oldest.Message, stamp: math.MaxUint64})
		}
		c.node.lose(c.accepted.client, oldest.Message, dropOldest)
	}
	return true
}

// pump sends queued messages while the window allows it and the output is not full, and then
// retained messages. Replayed ones are finished as soon as they are sent. Locked.
func (c *subscriber) pump() {
	c.pumpQueue(0)
	for c.outgoing != nil && len(c.outgoing.replayed) > 0 && c.phase.Load() == serving && c.io.Pending() < c.node.config.MaxOutputBytes {
		c.sendReplayed()
	}
	c.replays.goOn()
}

// sendReplayed sends the first replayed message. Locked.
func (c *subscriber) sendReplayed() {
	out := c.outgoing
	d := out.replayed[0]
	out.replayed[0] = session.Delivery{}
	out.replayed = out.replayed[1:]
	out.apart -= session.ContentBytes(&d)
	c.accepted.taken = transport.Nanos(time.Now()) // there was room in the output
	if c.sendPublish(&session.Send{Delivery: d}) {
		c.finished(d.Seq)
	}
}

// replayedFirst reports whether a replayed message comes before the next one of QoS 1 or 2. That may be
// a newer one of the same topic.
func (out *outgoing) replayedFirst() bool {
	return len(out.replayed) > 0 && out.replayed[0].Seq < out.session.FirstQueued()
}

// sentHi returns the highest Seq up to which everything was sent. No message of QoS 1 or 2 above it was:
// see replayedFirst.
func (out *outgoing) sentHi() uint64 {
	if len(out.replayed) > 0 {
		return min(out.session.SentHi(), out.replayed[0].Seq-1)
	}
	return out.session.SentHi()
}

// sent returns the last entry for which Link.Sent is due, 0 if there is none.
func (out *outgoing) sent() (seq uint64) {
	if len(out.reports) == 0 {
		return 0
	}
	waits := uint64(math.MaxUint64) // the first entry that was not sent
	if first := out.session.FirstQueued(); first > 0 {
		waits = first
	}
	if len(out.replayed) > 0 {
		waits = min(waits, out.replayed[0].Seq)
	}
	if len(out.held) > 0 {
		waits = min(waits, out.held[0].Seq)
	}
	out.reports = slices.DeleteFunc(out.reports, func(report uint64) bool {
		if report >= waits {
			return false
		}
		seq = max(seq, report)
		return true
	})
	return seq
}

// pumpQueue sends the queued messages for which there is room. now is the time by metrics.clock,
// or 0 if the caller has not read it. Locked.
func (c *subscriber) pumpQueue(now time.Duration) {
	if c.outgoing == nil || c.phase.Load() != serving {
		return
	}
	for c.io.Pending() < c.node.config.MaxOutputBytes {
		if c.outgoing.replayedFirst() {
			c.sendReplayed()
			continue
		}
		s, ok := c.outgoing.session.Next()
		if !ok {
			if c.outgoing.session.Queued() > 0 && c.widen() {
				continue
			}
			return
		}
		if s.Pubrel {
			c.appendAck(packet.TypePubrel, s.ID, packet.CodeSuccess)
			continue
		}
		if !c.accepted.durable {
			c.node.metrics.queued.Add(-1)
		} else if from := c.accepted.restored; from != 0 && s.Seq >= from && s.QoS == 2 && !s.Dup {
			c.appendAck(packet.TypePubrel, s.ID, packet.CodeSuccess) // its PUBCOMP comes before PUBREC, and is ignored
		}
		if c.sendPublish(&s) {
			if now == 0 {
				now = c.node.metrics.clock()
			}
			waited := s.Age + now
			measure(c, &s, waited, waited > now-c.accepted.since)
			if (c.accepted.durable || s.Share == "") && len(s.Message.Payload) > keptPayload {
				c.outgoing.session.DropPayload(s.Seq)
			}
			if c.outgoing.session.InFlight() > int(c.accepted.window) {
				c.applyWindow()
			}
		}
	}
}

// measure counts how long a message that was just sent had waited for the client, and tells the
// Tracer. old: the message is from before the client connected. Its age says nothing about the
// broker, nor does that of a retained or repeated message. c is locked.
func measure(c *subscriber, s *session.Send, waited time.Duration, old bool) {
	if s.Retain || s.Dup || old {
		waited = 0
	} else {
		c.node.metrics.deliveries[s.QoS-1].Observe(waited)
		if at := s.Message.PublishedUs; at != 0 {
			c.node.metrics.wholeWays[s.QoS-1].Observe(max(time.Since(time.UnixMicro(int64(at))), 0))
		}
	}
	if c.node.config.Tracer != nil {
		traceDelivery(c.conn, s.Message, s.QoS, waited)
	}
}

// sendPublish puts a queued PUBLISH into the output and reports true. It reports false, and
// the delivery is finished, if the message has expired, is too large for the client, or the
// client may not receive it any more, even if it was sent before. Locked.
func (c *subscriber) sendPublish(s *session.Send) bool {
	p := packet.Publish{Dup: s.Dup, QoS: packet.QoS(s.QoS), Retain: s.Retain, PacketID: s.ID, SubscriptionIDs: s.Identifiers}
	message.FillPublish(&p, s.Message)
	if at, ok := c.outgoing.deadlines[s.Seq]; ok {
		if s.Share == "" || c.accepted.durable { // otherwise the next member needs the deadline
			delete(c.outgoing.deadlines, s.Seq)
		}
		left := time.Until(at)
		if left <= 0 && !s.Dup { // [MQTT-3.3.2-5]; once begun, it goes on: [MQTT-4.3.3-7]
			c.discard(&s.Delivery, dropExpired)
			return false
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	if c.accepted.durable { // while it was queued, and if it has expired, the session's shard counts it
		c.node.metrics.matched.Add(1)
	}
	switch {
	case !c.mayReceive(s.Message):
		c.refuseDelivery(s, dropNotAuthorized)
		return false
	case !c.appendPublish(&p):
		c.refuseDelivery(s, dropTooLarge)
		return false
	case s.Dup:
		c.node.metrics.redelivered.Add(1)
	}
	if c.node.isWatched() {
		noteSent(c.conn, s.Message, s.QoS, s.ID, s.Dup)
	}
	return true
}

// noteSent records that a message is in the output. id is its Packet Identifier. again: it may have
// been sent on an earlier connection.
func noteSent(c *conn, m *shoalpb.Message, qos uint8, id uint16, again bool) {
	e := about(c, event.Deliver, m.Publisher, m.Topic, qos)
	if e.PacketID = id; again {
		e.Reason = "sent again (DUP)"
	}
	c.node.config.Events.Note(e)
}

// noteAck records an acknowledgement from the client. Locked.
func noteAck(c *subscriber, p *packet.Ack) {
	m := c.outgoing.session.Unacknowledged(p.PacketID)
	if m == nil {
		m = &shoalpb.Message{}
	}
	e := about(c.conn, event.Ack, m.Publisher, m.Topic, uint8(m.Qos))
	e.PacketID, e.Reason = p.PacketID, p.Type.String()
	if p.Code.Failed() {
		e.Reason += ": " + p.Code.String()
	}
	c.node.config.Events.Note(e)
}

// appendPublish puts a PUBLISH into the output and counts it, unless it is too
// large for the client ([MQTT-3.1.2-24]). Locked.
func (c *subscriber) appendPublish(p *packet.Publish) bool {
	fresh := c.aliases != nil && c.aliases.Apply(p)
	size := p.Size(c.format.version)
	if fresh && c.format.tooLarge(size) {
		fresh, p.HasAlias = false, false
		size = p.Size(c.format.version)
	}
	if c.format.tooLarge(size) {
		return false
	}
	if fresh {
		c.hold(memory.Aliases, c.aliases.Keep(p))
	}
	c.io.SetOutput(p.Append(c.io.Output(), c.format.version))
	c.node.metrics.packetsSent[packet.TypePublish].Add(1)
	c.node.metrics.delivered[p.QoS].Add(1)
	return true
}

// discard finishes a delivery without sending it. Locked.
func (c *subscriber) discard(d *session.Delivery, why drop) {
	c.outgoing.session.Discard(d.Seq)
	delete(c.outgoing.deadlines, d.Seq)
	if c.accepted.durable && why == dropExpired { // the shard counts it
		c.node.noteLoss(c.accepted.client, d.Message, why)
	} else {
		c.node.lose(c.accepted.client, d.Message, why)
	}
	if c.accepted.durable { // [MQTT-3.1.2-25]: as if it had been delivered
		c.outgoing.finished = append(c.outgoing.finished, finishing{seq: d.Seq, expired: why == dropExpired})
	}
}

// refuseDelivery finishes a delivery that the client may not receive. If it came through a
// Shared Subscription, another member gets it ([MQTT-3.1.2-25]), unless it has QoS 2 and an
// earlier connection may have sent it. Then the client may wait for PUBREL, and gets it as if its
// PUBREC had arrived. Otherwise it would take the next message with the same Packet Identifier for
// a repeat ([MQTT-4.3.3-10]). Locked.
func (c *subscriber) refuseDelivery(s *session.Send, why drop) {
	if s.Dup && s.QoS == 2 {
		c.outgoing.session.Pubrec(s.ID, false)
		delete(c.outgoing.deadlines, s.Seq)
		c.node.lose(c.accepted.client, s.Message, why)
		c.outgoing.finished = append(c.outgoing.finished, finishing{seq: s.Seq, begun: true})
		return
	}
	if s.Share == "" {
		c.discard(&s.Delivery, why)
		return
	}
	d := s.Delivery
	if !c.accepted.durable {
		m, ok := c.outgoing.left(&d)
		if !ok {
			c.discard(&s.Delivery, dropExpired)
			return
		}
		d.Message = m
	}
	c.outgoing.session.Discard(s.Seq)
	delete(c.outgoing.deadlines, s.Seq)
	c.passAlong(d)
}

// passAlong makes unlock give a delivery to another member of its Shared Subscription.
// Locked.
func (c *subscriber) passAlong(d session.Delivery) {
	c.node.metrics.dropped[dropPassedOn].Add(1)
	c.outgoing.finished = append(c.outgoing.finished, finishing{passed: &d})
}

// isRefusal reports whether another client may be able to receive the message although this
// one may not.
func (d drop) isRefusal() bool { return d == dropNotAuthorized || d == dropTooLarge }

// finished makes unlock report to the shard that a delivery is finished. Locked.
func (c *subscriber) finished(seq uint64) {
	if c.accepted.durable {
		c.outgoing.finished = append(c.outgoing.finished, finishing{seq: seq})
	} else {
		delete(c.outgoing.deadlines, seq)
	}
}

// handleAcks handles acknowledgements for messages that were sent to the client. It returns the
// deliveries for which the caller must call Link.Release after unlock. Locked.
func (c *subscriber) handleAcks(acks []packet.Ack) (release []uint64) {
	if len(acks) == 0 || c.phase.Load() != serving {
		return nil
	}
	c.accepted.taken = c.io.Heard.Load()
	out := c.outgoingState().session
	inFlight := out.InFlight()
	for i := range acks {
		p := &acks[i]
		if c.node.isWatched() {
			noteAck(c, p)
		}
		switch p.Type {
		case packet.TypePuback:
			if seq, ok := out.Puback(p.PacketID); ok {
				c.finished(seq)
			}
		case packet.TypePubcomp:
			if seq, ok := out.Pubcomp(p.PacketID); ok {
				c.finished(seq)
			}
		case packet.TypePubrec:
			if seq := c.pubrec(p); seq != 0 {
				release = append(release, seq)
			}
		}
	}
	if out.InFlight() < inFlight {
		c.acknowledged(inFlight)
	}
	c.pump()
	return release
}

// pubrec handles PUBREC. For a durable session PUBREL may be sent only after the shard has
// recorded it: then pubrec returns the number of the delivery, otherwise 0. Locked.
func (c *subscriber) pubrec(p *packet.Ack) (release uint64) {
	out := c.outgoing.session
	seq, result := out.Pubrec(p.PacketID, p.Code.Failed())
	switch result {
	case session.PubrecUnknown:
		if !p.Code.Failed() {
			c.appendAck(packet.TypePubrel, p.PacketID, packet.CodePacketIdentifierNotFound)
		}
	case session.PubrecAgain:
		c.appendAck(packet.TypePubrel, p.PacketID, packet.CodeSuccess)
	case session.PubrecFinished:
		c.finished(seq)
	case session.PubrecRelease:
		if c.accepted.durable {
			return seq
		}
		out.Released(seq)
	}
	return 0
}

// released handles the Link's answer for a PUBREC.
func (c *subscriber) released(seq uint64, err error) {
	c.io.Lock()
	defer c.unlock()
	switch {
	case c.phase.Load() != serving:
	case err != nil:
		c.fail(err)
	default:
		c.outgoing.session.Released(seq)
		c.pump()
	}
}

// dropQueue counts the messages that a transient session loses with its connection. It
// returns those that other members of a Shared Subscription will get. The messages of a
// durable session stay in its shard. Locked.
func (c *subscriber) dropQueue() (left []leftover) {
	if c.outgoing != nil && !c.accepted.durable {
		n := c.outgoing.session.Queued()
		c.node.metrics.queued.Add(-int64(n))
		var unsent int
		left, unsent = c.leftovers()
		c.node.metrics.dropped[dropClosed].Add(uint64(n - unsent))
		c.node.metrics.dropped[dropPassedOn].Add(uint64(unsent))
	}
	c.outgoing, c.replays = nil, nil
	return left
}
