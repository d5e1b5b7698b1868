package bridge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
)

// entry is a message of the queue on its way to the other broker.
type entry struct {
	session.Delivery
	// storedAt is earlier than queuedAt for a copy: after a restore, or of a retained message or a history.
	queuedAt, storedAt time.Time
	// mayBeSent: this owner or an earlier one may have sent it.
	mayBeSent  bool
	isFinished bool
	// awaits is the packet that the current connection waits for; TypePubrel while the cluster records PUBREC.
	awaits  packet.Type
	sentQoS packet.QoS
	// retainedTopic is empty unless the message is retained. It outlives Message.
	retainedTopic string
	// isDelivered: the other broker has it.
	isDelivered bool
	// drop, if not nil, finishes it as soon as its Packet Identifier is released.
	drop        func(seq uint64)
	expectsEcho bool
	suspicion
}

func (e *entry) id() uint16 { return session.PacketID(e.Seq) }

func (e *entry) isUnanswered() bool {
	return e.awaits == packet.TypePuback || e.awaits == packet.TypePubrec
}

// takeEntries takes the next entries from the queue, unless many are pending.
func (r *relay) takeEntries() {
	if len(r.pending) > max(r.config.MaxInFlight, lookAhead) || len(r.pending) > r.config.Window(r.firstVersion) && r.pendingBytes > lookAheadBytes {
		return
	}
	r.takeBatch()
}

func (r *relay) takeBatch() {
	before := r.takenAt
	r.takenAt = time.Now()
	for _, d := range r.session.Take() {
		e := &entry{Delivery: d, queuedAt: r.takenAt.Add(-d.Age), mayBeSent: d.Seq <= r.sentHi}
		e.storedAt = e.queuedAt
		if us := d.Message.ReceivedUs; us != 0 {
			e.storedAt = time.UnixMicro(int64(us))
			// Age lacks the wait on this node, which began after the last call. The time of receipt alone would be too
			// early after a restore, which has shortened the Message Expiry Interval already.
			e.queuedAt = time.UnixMicro(max(int64(us), before.Add(-d.Age).UnixMicro()))
		}
		if r.hasNewSession {
			r.startOver(e)
		}
		if r.lastTaken = d.Seq; d.Retain || d.Message.Retain {
			e.retainedTopic, r.lastRetained[d.Message.Topic] = d.Message.Topic, e
		}
		r.pending, r.pendingBytes = append(r.pending, e), r.pendingBytes+len(d.Message.Payload)
	}
}

// startOver prepares an entry for a new session at the other broker. Even after PUBREC it is sent again, because
// Mosquitto forwards a message only after PUBREL.
func (r *relay) startOver(e *entry) {
	if e.mayBeSent && !e.isFinished {
		e.Released = false
		r.session.CountUncertain(1)
	}
}

// sendEntries sends the next entries, as far as the limits allow. It returns how long max-rate or the backoff holds up
// the next one.
func (c *connection) sendEntries() (wait time.Duration) {
	if !c.isReady || len(c.rejected) > 0 {
		return 0
	}
	if w := c.trial.witness; w != nil && !c.hasSentWitness {
		if c.hasSentWitness = true; !w.isFinished {
			c.sendMessage(w)
		}
		if len(c.rejected) > 0 {
			return 0
		}
	}
	if c.trial.failures > 0 {
		if wait = time.Until(c.trial.notBefore); wait > 0 {
			return wait
		}
	}
	for !c.isOutStalled && c.alone == nil && len(c.inFlight) < c.window && len(c.output) < maxOutputBytes {
		for ; c.next > 0 && c.pending[0].isFinished; c.next-- {
			if e := c.pending[0]; c.lastRetained[e.retainedTopic] == e {
				delete(c.lastRetained, e.retainedTopic)
			}
			c.pending[0], c.pending = nil, c.pending[1:]
		}
		if c.next == len(c.pending) {
			if c.takeEntries(); c.next == len(c.pending) {
				return 0
			}
		}
		switch e := c.pending[c.next]; {
		case e.isFinished, c.inFlight[e.id()] == e: // the witness may be in flight
		case c.isIncoming(e):
			c.publishIncoming(e)
		case e.Released:
			c.inFlight[e.id()] = e
			c.sendPubrel(e)
		case e.losses >= lossesUntilAlone && c.unanswered > 0, c.wouldOvertake(e), c.awaitsReplay(e):
			return 0
		default:
			if wait := c.rateWait(); wait > 0 {
				return wait
			}
			c.sendMessage(e)
		}
		c.next++
	}
	return 0
}

// rateWait returns how long max-rate holds up the next message.
func (c *connection) rateWait() time.Duration {
	if c.config.MaxRate == 0 {
		return 0
	}
	return time.Until(c.nextSend)
}

// spendRate counts a message that is sent.
func (c *connection) spendRate() {
	if c.config.MaxRate == 0 {
		return
	}
	if earliest := time.Now().Add(-rateBurst); c.nextSend.Before(earliest) {
		c.nextSend = earliest
	}
	c.nextSend = c.nextSend.Add(time.Second / time.Duration(c.config.MaxRate))
}

// qosOf returns the QoS with which an entry is sent. A message of QoS 0 has been stored like the others, and so is
// acknowledged like them, unless its rule would drop it instead of repeating it.
func (c *connection) qosOf(e *entry, route *section.Route) packet.QoS {
	if e.Message.Qos == 0 && dropsWhileOffline(e, route) {
		return packet.QoS0
	}
	return min(route.QoS, max(packet.QoS(e.QoS), packet.QoS1), c.maxQoS)
}

// wouldOvertake reports whether an entry has to wait for the PUBREL of its publisher's earlier message. Mosquitto forwards
// a message of QoS 2 only then, and others at once.
func (c *connection) wouldOvertake(e *entry) bool {
	if c.unreleased[e.Message.Publisher] == nil || e.Retain { // a copy for a new session has no place in that order
		return false
	}
	for i := range c.out {
		if route := &c.out[i]; topic.MatchOne(route.Filter, e.Message.Topic) {
			return c.qosOf(e, route) < packet.QoS2
		}
	}
	return false
}

// noteReleased lets the messages go that wait for e.
func (c *connection) noteReleased(e *entry) {
	if c.unreleased[e.Message.Publisher] == e {
		delete(c.unreleased, e.Message.Publisher)
	}
}

func dropsWhileOffline(e *entry, route *section.Route) bool { return e.Message.Qos < route.KeptQoS() }

// isStale reports whether an entry's rule drops it on a connection that began at a time. An outage spares the last retained
// message of a topic, or the other broker would keep an older one.
func (r *relay) isStale(e *entry, route *section.Route, began time.Time) bool {
	if route.MaxAge > 0 && time.Since(e.storedAt) > route.MaxAge {
		return true
	}
	if !dropsWhileOffline(e, route) || !e.queuedAt.Before(began) {
		return false
	}
	r.takeEntries()
	return r.lastRetained[e.retainedTopic] != e
}

// noteStale must precede the drop of a stale entry. It reports whether that changes the notices.
func (r *relay) noteStale(e *entry) (isNews bool) {
	r.log(slog.LevelInfo, "a bridge drops stale messages, as while-offline or max-age demands", "topic", fmt.Sprintf("%.200s", e.Message.Topic))
	isNews = !r.hasDroppedStale || e.losses > 0 && !r.hasDroppedSuspect
	r.hasDroppedStale, r.hasDroppedSuspect = true, r.hasDroppedSuspect || e.losses > 0
	return isNews
}

// timeLeft returns the rest of the Message Expiry Interval, which e must have.
func (e *entry) timeLeft() time.Duration {
	return time.Duration(*e.Message.ExpiryMs)*time.Millisecond - max(time.Since(e.queuedAt), 0)
}

// finisherOfExpired returns the method that finishes an expired entry. The shard lets none of QoS 2 expire that may have been sent.
func (r *relay) finisherOfExpired(e *entry) func(seq uint64) {
	if e.QoS == 2 && (e.mayBeSent || e.Seq <= r.session.Opened.SentHi) {
		return r.session.DropStale
	}
	return r.session.Link.Expired
}

// dropUnsent finishes an entry in place of sending it. If the other broker may know its Packet Identifier, that is released first.
func (c *connection) dropUnsent(e *entry, qos packet.QoS, finish func(seq uint64)) {
	if qos < packet.QoS2 || !e.mayBeSent {
		c.skip(e, finish)
		return
	}
	e.drop, c.inFlight[e.id()] = finish, e
	c.sendPubrel(e)
}

// isRetained reports whether an entry is sent with RETAIN. A repeat must not replace a later value that has overtaken it.
func (c *connection) isRetained(e *entry) bool {
	return e.retainedTopic != "" && c.mayRetain && !c.lastRetained[e.retainedTopic].isDelivered
}

// sendMessage sends the PUBLISH of an entry, unless it has expired, has been here before, or cannot be sent.
func (c *connection) sendMessage(e *entry) {
	m := e.Message
	name, route, err := c.out.Translate(m.Topic)
	if err != nil {
		c.reject(e, err.Error())
		return
	}
	qos := c.qosOf(e, route)
	if c.isStale(e, route, c.began) {
		if c.noteStale(e) {
			c.showNotices()
		}
		c.dropUnsent(e, qos, c.session.DropStale)
		return
	}
	p := packet.Publish{Topic: []byte(name), Payload: m.Payload, QoS: qos, Retain: c.isRetained(e)}
	if qos > packet.QoS0 {
		p.PacketID, p.Dup = e.id(), e.mayBeSent
	}
	switch p.Forward, err = addHop(m, place{c.session.Source.Cluster, m.Topic}, place{c.otherBroker, name}); {
	case err == errLoop:
		c.warnOfLoop(m.Topic)
		c.skip(e, c.session.Link.Ack)
		return
	case err != nil:
		c.reject(e, err.Error())
		return
	}
	if m.ExpiryMs != nil {
		left := e.timeLeft()
		if left <= 0 { // a new owner cannot tell what the former one has only taken from what it has sent
			c.dropUnsent(e, qos, c.finisherOfExpired(e))
			return
		}
		p.HasExpiry, p.MessageExpiry = true, message.ExpirySeconds(left)
	}
	if err := c.checkSize(&p); err != nil {
		c.reject(e, err.Error())
		return
	}
	if e.strikes >= maxStrikes {
		c.giveUp(e, e.verdict())
		return
	}
	if c.isPlainClient && !e.expectsEcho && c.in.Match(name) {
		e.expectsEcho = true
		c.echoes.expect(&p)
	}
	c.spendRate()
	before := len(c.output)
	if c.send(&p); qos == packet.QoS0 {
		if c.qos0Bytes += len(c.output) - before; c.qos0Bytes >= pingBytes {
			c.sendPing()
		}
	}
	c.awaitAnswer(e, qos)
}

// awaitAnswer records that the PUBLISH of an entry is sent.
func (c *connection) awaitAnswer(e *entry, qos packet.QoS) {
	isWitness := e == c.trial.witness
	switch e.sentQoS = qos; qos {
	case packet.QoS0:
		if c.finish(e); isWitness {
			c.alone, c.witnessPing = e, c.sendPing()
		}
		return
	case packet.QoS1:
		e.awaits = packet.TypePuback
	default:
		if e.awaits = packet.TypePubrec; !c.isShoal { // Shoal forwards at PUBLISH
			c.unreleased[e.Message.Publisher] = e
		}
	}
	e.mayBeSent, c.inFlight[e.id()], c.sentHi = true, e, max(c.sentHi, e.Seq)
	if c.unanswered++; isWitness || e.losses >= lossesUntilAlone {
		c.alone = e
	}
}

func (c *connection) checkSize(p *packet.Publish) error {
	size := p.Size(c.version)
	if size == 0 {
		return errors.New("it is too large for MQTT")
	}
	for _, limit := range []int{c.config.MaxPacketBytes, int(c.connack.MaximumPacketSize)} {
		if limit > 0 && size > limit {
			return fmt.Errorf("its packet has %d bytes, and the other broker accepts %d", size, limit)
		}
	}
	return nil
}

func (c *connection) sendPubrel(e *entry) {
	e.awaits = packet.TypePubcomp
	c.noteReleased(e)
	c.send(&packet.Ack{Type: packet.TypePubrel, PacketID: e.id()})
}

// handleAck handles PUBACK, PUBREC and PUBCOMP.
func (c *connection) handleAck(a *packet.Ack) error {
	e := c.inFlight[a.PacketID]
	if e == nil || e.awaits != a.Type {
		return nil
	}
	if a.Type == packet.TypePubcomp {
		c.finish(e)
		return nil
	}
	wasAlone := c.alone == e
	c.unanswered, c.alone, e.awaits = c.unanswered-1, nil, 0
	if a.Code.Failed() {
		c.noteReleased(e)
		return c.handleRefusal(e, a, wasAlone)
	}
	if c.noteAccepted(e); a.Type == packet.TypePuback {
		c.finish(e)
		return nil
	}
	// After PUBREL the other broker forgets the identifier, so no owner may send the message again.
	e.awaits = packet.TypePubrel
	c.session.Link.Release(e.Seq, c.mailbox.expect(func(err error) error {
		if err != nil {
			return connector.SessionFailure(err)
		}
		e.Released = true
		c.sendPubrel(e)
		return nil
	}))
	return nil
}

func (c *connection) finish(e *entry) {
	if delete(c.inFlight, e.id()); e.drop != nil {
		c.skip(e, e.drop)
		return
	}
	c.session.Finish(e.Seq)
	e.isDelivered = true
	c.markFinished(e)
}

// skip finishes an entry that does not go to the other broker, with a method of the Link.
func (r *relay) skip(e *entry, finish func(seq uint64)) {
	finish(e.Seq)
	r.session.Acquit(e.Seq)
	r.markFinished(e)
}

func (r *relay) markFinished(e *entry) {
	r.pendingBytes -= len(e.Message.Payload)
	if e.isFinished, e.Message = true, nil; e == r.trial.blamed {
		r.trial.endBackoff()
	}
}

func (c *connection) reject(e *entry, reason string) {
	e.reason = reason
	c.rejected = append(c.rejected, e)
}

// setAside sets the rejected entries aside. If that fails, they stay pending.
func (c *connection) setAside(ctx context.Context) error {
	var entries []session.Delivery
	var reasons []string
	for _, e := range c.rejected {
		entries, reasons = append(entries, e.Delivery), append(reasons, e.reason)
	}
	if err := c.session.SetAside(ctx, entries, reasons); err != nil {
		return err
	}
	for _, e := range c.rejected {
		c.markFinished(e)
	}
	c.rejected = nil
	return nil
}
