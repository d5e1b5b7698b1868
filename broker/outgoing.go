package broker

import (
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/access"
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
	// lastProgress is when the client of a transient session last acknowledged something, or had
	// nothing queued, on metrics.clock.
	lastProgress time.Duration
	lastAck      int64         // when the client last acknowledged something, in the form of transport.Times
	shardBacklog *shardBacklog // nil unless a durable session has had a backlog
	isLagging    bool          // it is in Broker.lagging
	left         leftShares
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
	// delayed is nil until a QoS 0 message has had to wait.
	delayed *delayedQoS0
	// probe, if not nil, calls probeWindow.
	probe *time.Timer
	// extraBytes is the size of the contents of replayed, held and delayed.
	extraBytes int
	// finished are the finished deliveries that unlockAndReport reports to the shard.
	finished []finishedDelivery
	// refused has the QoS 2 deliveries that the shard counts as lost once their exchange is complete.
	refused map[uint64]dropReason
	// readable and hold decide what becomes of denied messages: see hold.go. hold is nil unless the queue waits.
	readable readable
	hold     *queueHold
	// readers are the subscriptions of a transient session to histories.
	readers []*historyReader
}

// finishedDelivery is a delivery to report: it belongs to a durable session, or another member of
// its Shared Subscription will get the message.
type finishedDelivery struct {
	seq         uint64
	lost        dropReason        // the loss that the shard has to count, or notDropped
	needsPubrel bool              // it is not finished: PUBREL comes next, see refuseDelivery
	passOn      *session.Delivery // the delivery for another member, or nil
}

// ensureOutgoing returns the state, and creates it at the first call. Locked.
func (c *conn) ensureOutgoing() *outgoing {
	if c.outgoing == nil {
		a := c.accepted // makeRoom limits the queue
		window := flowcontrol.NewWindow(a.initialWindow, a.maxWindow)
		if !a.windowRequested && a.bounds.WindowGrows && !a.bridge {
			window.BeginSmall()
		}
		c.outgoing = &outgoing{session: session.NewOutbound(window.Size(), a.sentHi, math.MaxInt), window: window}
	}
	return c.outgoing
}

// setDeadline records when a message expires: the time that it waits here is deducted from its
// interval, like the time that it waited before ([MQTT-3.3.2-6]).
func (out *outgoing) setDeadline(seq uint64, d *session.Delivery) {
	if d.Message == nil || d.Message.ExpiryMs == nil {
		return
	}
	if out.deadlines == nil {
		out.deadlines = make(map[uint64]time.Time)
	}
	out.deadlines[seq] = time.Now().Add(remainingExpiry(d))
}

// remainingExpiry returns the rest of a delivery's Message Expiry Interval. The message must have
// one.
func remainingExpiry(d *session.Delivery) time.Duration {
	return time.Duration(min(*d.Message.ExpiryMs, maxExpiryMs))*time.Millisecond - d.Age
}

// addEntry handles an entry of a durable session's queue. now is the time by metrics.clock.
func (out *outgoing) addEntry(d *session.Delivery, now time.Duration) {
	switch {
	case d.QoS == 0: // of a replay; it is in the queue to limit its speed
		out.addReplayed(*d)
	case out.session.Deliver(withRelativeAge(*d, now)) && !d.Released:
		out.setDeadline(d.Seq, d)
	}
}

// withRelativeAge returns a delivery for out.session. There the Age is relative to metrics.clock: the
// sum of both is the age of the message.
func withRelativeAge(d session.Delivery, now time.Duration) session.Delivery {
	d.Age -= now
	return d
}

// holdUntilSuback keeps an entry, and with it all later ones, until SUBACK is in the output: most
// clients expect retained messages after SUBACK. The number of entries is bounded, because a
// shard sends only a limited number of unfinished messages.
func (out *outgoing) holdUntilSuback(d *session.Delivery) {
	if n := len(out.held); n == 0 {
		out.heldSince = time.Now()
	} else if d.Seq <= out.held[n-1].Seq { // sent again by a new leader
		return
	}
	held := *d
	held.Age -= time.Since(out.heldSince)
	out.held = append(out.held, held)
	out.extraBytes += session.ContentBytes(d)
}

// addReplayed handles a retained message of QoS 0 from a durable session's queue.
func (out *outgoing) addReplayed(d session.Delivery) {
	if d.Seq <= out.replayedTo {
		return
	}
	out.replayedTo = d.Seq
	out.setDeadline(d.Seq, &d)
	out.replayed = append(out.replayed, d)
	out.extraBytes += session.ContentBytes(&d)
}

// unexpiredMessage returns the message of an unfinished delivery, with the rest of its Message Expiry
// Interval. ok is false if the message has expired.
func (out *outgoing) unexpiredMessage(d *session.Delivery) (m *shoalpb.Message, ok bool) {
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
		Retain: d.Message.Retain, ExpiryMs: &ms, Publisher: d.Message.Publisher, User: d.Message.User,
	}, true
}

// enqueue queues a delivery for a transient session, or drops and counts it. Locked.
func (c *conn) enqueue(d session.Delivery) bool {
	out, now := c.ensureOutgoing(), c.broker.metrics.clock()
	if out.session.Queued() == 0 {
		out.lastProgress = now
	}
	if !c.makeRoom(&d) {
		c.broker.countDrop(c.accepted.clientID, d.Message, dropQueueFull)
		return false
	}
	c.enqueueUnlimited(d, now)
	return true
}

// enqueueUnlimited queues a delivery for a transient session, whatever the queue's limits are. now
// is the time by metrics.clock. Locked.
func (c *conn) enqueueUnlimited(d session.Delivery, now time.Duration) {
	seq := c.outgoing.session.Enqueue(withRelativeAge(d, now))
	c.broker.metrics.queued.Add(1)
	c.outgoing.setDeadline(seq, &d)
	c.sendQueued(now)
	c.checkBacklog()
}

// trySendNow sends a message to a transient session without queueing it. It returns false, and does
// nothing, if the message has to wait, can expire, or is needed for events. Locked.
func (c *conn) trySendNow(d *session.Delivery) bool {
	if d.Message.ExpiryMs != nil || c.io.Pending() >= c.broker.config.MaxOutputBytes || c.broker.hasEventWatchers() || c.isGated() {
		return false
	}
	c.sendDelayed(false)
	s, ok := c.ensureOutgoing().session.Start(d)
	if ok && c.sendPublish(&s, c.mayReceive(s.Message)) {
		c.observeDelivery(&s, 0, false)
	}
	return ok
}

// makeRoom drops the oldest queued messages of a transient session until d fits, if the queue's
// policy allows that. It reports whether d fits. If a burst has left the queue above its limits,
// only as many messages are dropped as d needs. Retained messages for new subscriptions are never
// dropped. Locked.
func (c *conn) makeRoom(d *session.Delivery) bool {
	config, out := c.accepted.bounds.Limits, c.outgoing
	size := session.ContentBytes(d)
	maxMessages, maxBytes := max(config.MaxQueuedMessages, out.session.Queued()), max(config.MaxQueuedBytes, out.session.QueuedBytes())
	for out.session.Queued() >= maxMessages || out.session.QueuedBytes()+size > maxBytes {
		if c.queueTakesBurst(d) {
			return true
		}
		if size > config.MaxQueuedBytes || out.session.ValueBytes()+size > maxBytes || config.Queue.GetPolicy() != shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST {
			return false
		}
		oldest, ok := out.session.DropOldest()
		if !ok {
			return false
		}
		delete(out.deadlines, oldest.Seq)
		c.broker.metrics.queued.Add(-1)
		if oldest.Message.Retain && oldest.Share == "" {
			c.replays.recordMissed(&liveRetained{message: oldest.Message, stamp: math.MaxUint64})
		}
		c.broker.countDrop(c.accepted.clientID, oldest.Message, dropOldest)
	}
	return true
}

// sendWaiting sends queued messages while the window allows it and the output is not full, and then
// retained messages. Replayed ones are finished as soon as they are sent. Locked.
func (c *conn) sendWaiting() {
	c.sendQueued(0)
	for c.outgoing != nil && len(c.outgoing.replayed) > 0 && c.phase.Load() == phaseServing && c.io.Pending() < c.broker.config.MaxOutputBytes && !c.isGated() {
		c.sendReplayed()
		c.sendDelayed(false)
	}
	c.continueReplays()
	c.wakeHistoryReaders()
}

// sendReplayed sends the first replayed message. Locked.
func (c *conn) sendReplayed() {
	out := c.outgoing
	d := out.replayed[0]
	out.replayed[0] = session.Delivery{}
	out.replayed = out.replayed[1:]
	out.extraBytes -= session.ContentBytes(&d)
	c.accepted.lastProgress = transport.Nanos(time.Now()) // there was room in the output
	if c.sendPublish(&session.Send{Delivery: d}, c.mayReceive(d.Message)) {
		c.finishDelivery(d.Seq)
	}
}

// replayedFirst reports whether a replayed message comes before the next one of QoS 1 or 2. That
// may be a newer one of the same topic.
func (out *outgoing) replayedFirst() bool {
	return len(out.replayed) > 0 && out.replayed[0].Seq < out.session.FirstQueued()
}

// sentHi returns the highest Seq up to which everything was sent. No message of QoS 1 or 2 above it
// was: see replayedFirst.
func (out *outgoing) sentHi() uint64 {
	if len(out.replayed) > 0 {
		return min(out.session.SentHi(), out.replayed[0].Seq-1)
	}
	return out.session.SentHi()
}

// takeSentReport returns the last entry for which Link.Sent is due, 0 if there is none.
func (out *outgoing) takeSentReport() (seq uint64) {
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

// sendQueued sends the queued messages for which there is room. now is the time by metrics.clock,
// or 0 if the caller has not read it. Locked.
func (c *conn) sendQueued(now time.Duration) {
	if c.outgoing == nil || c.phase.Load() != phaseServing || c.isGated() {
		return
	}
	for c.io.Pending() < c.broker.config.MaxOutputBytes {
		c.sendDelayed(false)
		if c.outgoing.replayedFirst() {
			c.sendReplayed()
			continue
		}
		s, ok := c.outgoing.session.Next()
		if !ok {
			if c.outgoing.session.Queued() > 0 && c.widenWindow() {
				continue
			}
			return
		}
		if s.Pubrel {
			c.appendAck(packet.TypePubrel, s.ID, packet.CodeSuccess)
			continue
		}
		allowed, waits := c.judgeQueued(&s.Delivery)
		if waits {
			c.outgoing.session.PutBack()
			c.holdQueue()
			return
		}
		if !c.accepted.durable {
			c.broker.metrics.queued.Add(-1)
		} else if from := c.accepted.restoredSeq; from != 0 && s.Seq >= from && s.QoS == 2 && !s.Dup {
			c.appendAck(packet.TypePubrel, s.ID, packet.CodeSuccess) // its PUBCOMP comes before PUBREC, and is ignored
		}
		if c.sendPublish(&s, allowed) {
			if now == 0 {
				now = c.broker.metrics.clock()
			}
			waited := s.Age + now
			c.observeDelivery(&s, waited, waited > now-c.accepted.connectedAt)
			if (c.accepted.durable || s.Share == "") && len(s.Message.Payload) > maxKeptPayloadBytes {
				c.outgoing.session.DropPayload(s.Seq)
			}
			if c.outgoing.session.InFlight() > int(c.accepted.initialWindow) {
				c.applyWindow()
			}
		}
	}
}

// observeDelivery measures how long a message that was just sent had waited, and tells the Tracer.
// old says that the message is from before the client connected. Old, retained and repeated
// messages are not measured, because their age says nothing about the broker. Locked.
func (c *conn) observeDelivery(s *session.Send, waited time.Duration, old bool) {
	if s.Retain || s.Dup || old {
		waited = 0
	} else {
		c.broker.metrics.deliveries[s.QoS-1].Observe(waited)
		if at := s.Message.PublishedUs; at != 0 {
			c.broker.metrics.endToEnd[s.QoS-1].Observe(max(time.Since(time.UnixMicro(int64(at))), 0))
		}
	}
	if c.broker.config.Tracer != nil {
		c.traceDelivery(s.Message, s.QoS, waited)
	}
}

// sendPublish puts a queued PUBLISH into the output and reports true. It reports false, and
// the delivery is finished, if the message has expired, is too large for the client, or the
// client may not receive it any more, even if it was sent before. Locked.
func (c *conn) sendPublish(s *session.Send, allowed bool) bool {
	p := packet.Publish{Dup: s.Dup, QoS: packet.QoS(s.QoS), Retain: s.Retain, PacketID: s.ID, SubscriptionIDs: s.Identifiers}
	message.FillPublish(&p, s.Message)
	if at, ok := c.outgoing.deadlines[s.Seq]; ok {
		if s.Share == "" || c.accepted.durable { // otherwise the next member needs the deadline
			delete(c.outgoing.deadlines, s.Seq)
		}
		left := time.Until(at)
		if left <= 0 && !s.Dup { // [MQTT-3.3.2-5]; once begun, it goes on: [MQTT-4.3.3-7]
			c.discardDelivery(&s.Delivery, dropExpired)
			return false
		}
		p.MessageExpiry = message.ExpirySeconds(left)
	}
	switch {
	case !allowed:
		c.refuseDelivery(s, dropNotAuthorized)
		return false
	case !c.appendPublish(&p):
		c.refuseDelivery(s, dropTooLarge)
		return false
	case s.Dup:
		c.broker.metrics.redelivered.Add(1)
	}
	if c.accepted.durable { // while it was queued, the session's shard counted it
		c.broker.metrics.matched.Add(1)
	}
	if c.broker.hasEventWatchers() {
		c.recordSent(s.Message, s.QoS, s.ID, s.Dup)
	}
	return true
}

// appendPublish puts a PUBLISH into the output and counts it, unless it is too
// large for the client ([MQTT-3.1.2-24]). Locked.
func (c *conn) appendPublish(p *packet.Publish) bool {
	fresh := c.outAliases != nil && c.outAliases.Apply(p)
	size := p.Size(c.format.version)
	if fresh && c.format.tooLarge(size) {
		fresh, p.HasAlias = false, false
		size = p.Size(c.format.version)
	}
	if c.format.tooLarge(size) {
		return false
	}
	if fresh {
		c.addMemory(memory.Aliases, c.outAliases.Keep(p))
	}
	c.io.SetOutput(p.Append(c.io.Output(), c.format.version))
	c.broker.metrics.packetsSent[packet.TypePublish].Add(1)
	c.broker.metrics.delivered[p.QoS].Add(1)
	c.activity.delivered++
	return true
}

// discardDelivery finishes a delivery without sending it. Locked.
func (c *conn) discardDelivery(d *session.Delivery, reason dropReason) {
	c.outgoing.session.Discard(d.Seq)
	delete(c.outgoing.deadlines, d.Seq)
	if lost := c.countDiscard(d.Message, reason); c.accepted.durable { // [MQTT-3.1.2-25]: as if it had been delivered
		c.outgoing.finished = append(c.outgoing.finished, finishedDelivery{seq: d.Seq, lost: lost})
	}
}

// countDiscard counts a queued message that is not sent, and returns notDropped. If the session's shard has to count
// it, the result is reason. Locked.
func (c *conn) countDiscard(m *shoalpb.Message, reason dropReason) dropReason {
	b, client := c.broker, c.accepted.clientID
	if c.accepted.durable {
		if reason == dropNotAuthorized && m.History != nil { // the history keeps it
			return notDropped
		}
		if reason == dropNotAuthorized && b.lossLogGate.allow(b.metrics.clock(), lossLogInterval) {
			b.log.Warn("a persistent session loses messages: the access rules forbid them", "client", client, "topic", access.Logged(m.Topic),
				"remedy", "allow the topic (shoal rule check), or let the client subscribe only to what it may read")
		}
		if reason == dropExpired {
			b.recordLoss(client, m, reason)
			return reason
		}
		b.metrics.matched.Add(1)
		if l := c.queueLink(); l != nil && l.CountsDiscards() {
			b.metrics.droppedInShards[reason].Add(1)
			b.recordLoss(client, m, reason)
			return reason
		}
	}
	b.countDrop(client, m, reason)
	return notDropped
}

// refuseDelivery finishes a delivery that the client may not receive. If it came through a
// Shared Subscription, another member gets it ([MQTT-3.1.2-25]), unless it has QoS 2 and an
// earlier connection may have sent it. Then the client may wait for PUBREL, and gets it as if its
// PUBREC had arrived. Otherwise it would take the next message with the same Packet Identifier for
// a repeat ([MQTT-4.3.3-10]). Locked.
func (c *conn) refuseDelivery(s *session.Send, reason dropReason) {
	if s.Dup && s.QoS == 2 {
		c.outgoing.session.Pubrec(s.ID, false)
		delete(c.outgoing.deadlines, s.Seq)
		if c.outgoing.refused == nil {
			c.outgoing.refused = map[uint64]dropReason{}
		}
		c.outgoing.refused[s.Seq] = c.countDiscard(s.Message, reason)
		c.outgoing.finished = append(c.outgoing.finished, finishedDelivery{seq: s.Seq, needsPubrel: true})
		return
	}
	if s.Share == "" {
		c.discardDelivery(&s.Delivery, reason)
		return
	}
	d := s.Delivery
	if c.accepted.durable {
		c.broker.metrics.matched.Add(1)
	} else {
		m, ok := c.outgoing.unexpiredMessage(&d)
		if !ok {
			c.discardDelivery(&s.Delivery, dropExpired)
			return
		}
		d.Message = m
	}
	c.outgoing.session.Discard(s.Seq)
	delete(c.outgoing.deadlines, s.Seq)
	c.passToOtherMember(d)
}

// passToOtherMember makes unlockAndReport give a delivery to another member of its Shared
// Subscription. Locked.
func (c *conn) passToOtherMember(d session.Delivery) {
	c.broker.metrics.dropped[dropPassedOn].Add(1)
	c.outgoing.finished = append(c.outgoing.finished, finishedDelivery{passOn: &d})
}

// isRefusal reports whether another client may be able to receive the message although this
// one may not.
func (d dropReason) isRefusal() bool { return d == dropNotAuthorized || d == dropTooLarge }

// finishDelivery makes unlockAndReport report to the shard that a delivery is finished. Locked.
func (c *conn) finishDelivery(seq uint64) {
	if c.accepted.durable {
		f := finishedDelivery{seq: seq, lost: notDropped}
		if reason, ok := c.outgoing.refused[seq]; ok {
			f.lost = reason
			delete(c.outgoing.refused, seq)
		}
		c.outgoing.finished = append(c.outgoing.finished, f)
	} else {
		delete(c.outgoing.deadlines, seq)
	}
}

// handleAcks handles acknowledgements for messages that were sent to the client. It returns the
// deliveries for which the caller must call Link.Release after it has released the lock. Locked.
func (c *conn) handleAcks(acks []packet.Ack) (release []uint64) {
	if len(acks) == 0 || c.phase.Load() != phaseServing {
		return nil
	}
	c.accepted.lastProgress = c.io.Heard.Load()
	out := c.ensureOutgoing().session
	c.outgoing.lastAck = c.accepted.lastProgress
	inFlight := out.InFlight()
	for i := range acks {
		p := &acks[i]
		if c.broker.hasEventWatchers() || p.Code.Failed() {
			c.recordAck(p)
		}
		switch p.Type {
		case packet.TypePuback:
			if seq, ok := out.Puback(p.PacketID); ok {
				c.finishDelivery(seq)
			}
		case packet.TypePubcomp:
			if seq, ok := out.Pubcomp(p.PacketID); ok {
				c.finishDelivery(seq)
			}
		case packet.TypePubrec:
			if seq := c.handlePubrec(p); seq != 0 {
				release = append(release, seq)
			}
		}
	}
	if out.InFlight() < inFlight {
		c.adaptWindow(inFlight)
	}
	c.sendWaiting()
	return release
}

// handlePubrec handles PUBREC. For a durable session PUBREL may be sent only after the shard has
// recorded it: then handlePubrec returns the number of the delivery, otherwise 0. Locked.
func (c *conn) handlePubrec(p *packet.Ack) (release uint64) {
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
		c.finishDelivery(seq)
	case session.PubrecRelease:
		if c.accepted.durable {
			return seq
		}
		out.Released(seq)
	}
	return 0
}

// releaseDone handles the Link's answer for a PUBREC.
func (c *conn) releaseDone(seq uint64, err error) {
	c.io.Lock()
	defer c.unlockAndReport()
	switch {
	case c.phase.Load() != phaseServing:
	case err != nil:
		c.closeOnClusterError(err)
	default:
		c.outgoing.session.Released(seq)
		c.sendWaiting()
	}
}

// dropQueue counts the messages that a transient session loses with its connection. It
// returns those that other members of a Shared Subscription will get. The messages of a
// durable session stay in its shard. Locked.
func (c *conn) dropQueue() (left []sharedMessage) {
	if c.outgoing != nil && !c.accepted.durable {
		n := c.outgoing.session.Queued()
		c.broker.metrics.queued.Add(-int64(n))
		var unsent int
		left, unsent = c.unfinishedShared()
		c.broker.metrics.dropped[dropClosed].Add(uint64(n - unsent))
		c.broker.metrics.dropped[dropPassedOn].Add(uint64(unsent))
	}
	c.sendDelayed(true) // counts them as lost
	c.endHold()
	for c.outgoing != nil && len(c.outgoing.readers) > 0 {
		c.removeHistoryReader(c.outgoing.readers[0].sub.Filter)
	}
	if c.outgoing != nil && c.outgoing.probe != nil {
		c.outgoing.probe.Stop()
	}
	c.outgoing, c.replays = nil, nil
	return left
}
