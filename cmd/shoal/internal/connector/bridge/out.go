package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/mqtt"
)

// entry is a message of the queue on its way to the other broker.
type entry struct {
	session.Delivery
	queuedAt time.Time
	// mayBeSent: this owner or an earlier one may have sent it.
	mayBeSent  bool
	isFinished bool
	// awaits is the packet that the current connection waits for; TypePubrel while the cluster records PUBREC.
	awaits packet.Type
	// losses counts the connections that have ended without accepting it, and reason is why the last one did.
	losses int
	reason string
	// overtaken counts how often the other broker has refused it for a quota, and then accepted another message.
	overtaken int
}

func (e *entry) id() uint16 { return session.PacketID(e.Seq) }

func (e *entry) isUnanswered() bool {
	return e.awaits == packet.TypePuback || e.awaits == packet.TypePubrec
}

// takeEntries takes the next entries from the queue, unless many are pending.
func (r *relay) takeEntries() {
	if len(r.pending) > r.window {
		return
	}
	before := r.takenAt
	r.takenAt = time.Now()
	for _, d := range r.session.Take() {
		e := &entry{Delivery: d, queuedAt: r.takenAt.Add(-d.Age), mayBeSent: d.Seq <= r.session.Opened.SentHi}
		if us := d.Message.ReceivedUs; us != 0 {
			// Age lacks the wait on this node, which began after the last call. The time of receipt alone would be too
			// early after a restore, which has shortened the Message Expiry Interval already.
			e.queuedAt = time.UnixMicro(max(int64(us), before.Add(-d.Age).UnixMicro()))
		}
		if r.hasNewSession {
			r.startOver(e)
		}
		r.pending = append(r.pending, e)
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

// sendEntries sends the next entries, as far as the limits allow. It returns how long max-rate holds up the next one.
func (c *connection) sendEntries() (wait time.Duration) {
	window := min(c.window, int(cmp.Or(c.connack.ReceiveMaximum, math.MaxUint16)))
	for c.isReady && !c.isOutStalled && c.alone == nil && len(c.inFlight) < window && len(c.output) < maxOutputBytes {
		for ; c.next > 0 && c.pending[0].isFinished; c.next-- {
			c.pending[0], c.pending = nil, c.pending[1:]
		}
		if c.next == len(c.pending) {
			if c.takeEntries(); c.next == len(c.pending) {
				return 0
			}
		}
		switch e := c.pending[c.next]; {
		case e.isFinished:
		case c.isIncoming(e):
			c.publishIncoming(e)
		case e.Released:
			c.inFlight[e.id()] = e
			c.sendPubrel(e)
		case e.losses >= lossesUntilAlone && c.unanswered > 0:
			return 0
		default:
			if wait := c.spendRate(); wait > 0 {
				return wait
			}
			c.sendMessage(e)
		}
		c.next++
	}
	return 0
}

// spendRate returns 0 if max-rate allows another message now, and otherwise how long to wait.
func (c *connection) spendRate() time.Duration {
	if c.config.MaxRate == 0 {
		return 0
	}
	now := time.Now()
	if wait := c.nextSend.Sub(now); wait > 0 {
		return wait
	}
	if earliest := now.Add(-rateBurst); c.nextSend.Before(earliest) {
		c.nextSend = earliest
	}
	c.nextSend = c.nextSend.Add(time.Second / time.Duration(c.config.MaxRate))
	return 0
}

// sendMessage sends the PUBLISH of an entry, unless it has expired, has been here before, or cannot be sent.
func (c *connection) sendMessage(e *entry) {
	m := e.Message
	name, qos, err := c.out.Translate(m.Topic)
	if err != nil {
		c.reject(e, err.Error())
		return
	}
	// A message of QoS 0 has been stored like the others, and so is acknowledged like them.
	if qos = min(qos, max(packet.QoS(e.QoS), packet.QoS1)); c.connack.HasMaximumQoS {
		qos = min(qos, c.connack.MaximumQoS)
	}
	p := packet.Publish{Topic: []byte(name), Payload: m.Payload, QoS: qos, Retain: (m.Retain || e.Retain) && c.mayRetain(c.connack)}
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
		left := time.Duration(*m.ExpiryMs)*time.Millisecond - max(time.Since(e.queuedAt), 0)
		if left <= 0 && !e.mayBeSent {
			c.skip(e, c.session.Link.Expired)
			return
		}
		p.HasExpiry, p.MessageExpiry = true, message.ExpirySeconds(left)
	}
	if err := c.checkSize(&p); err != nil {
		c.reject(e, err.Error())
		return
	}
	if e.losses >= lossesUntilAlone+maxStrikes || e.overtaken >= maxStrikes {
		if qos == packet.QoS2 { // if the other broker knows the identifier, it would take a later message for a repeat
			c.send(&packet.Ack{Type: packet.TypePubrel, PacketID: e.id()})
		}
		c.reject(e, fmt.Sprintf("it was sent %d times, and each time: %s", e.losses+e.overtaken, e.reason))
		return
	}
	if c.send(&p); qos == packet.QoS0 {
		c.finish(e)
		return
	}
	if e.mayBeSent, e.awaits = true, packet.TypePuback; qos == packet.QoS2 {
		e.awaits = packet.TypePubrec
	}
	c.inFlight[e.id()] = e
	if c.unanswered++; e.losses >= lossesUntilAlone {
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
	c.unanswered, c.alone, e.awaits = c.unanswered-1, nil, 0
	if a.Code.Failed() {
		return c.handleRefusal(e, a)
	}
	for _, refused := range c.overQuota {
		refused.overtaken++
	}
	if c.overQuota = nil; a.Type == packet.TypePuback {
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

// finalCodes refuse a message however often it is sent.
var finalCodes = []packet.Code{packet.CodeNotAuthorized, packet.CodeTopicNameInvalid, packet.CodePayloadFormatInvalid, packet.CodePacketTooLarge}

// handleRefusal sets a message aside, or ends the connection so that it is tried again after a wait.
func (c *connection) handleRefusal(e *entry, refusal *packet.Ack) error {
	delete(c.inFlight, e.id())
	// The Refusal is not wrapped, because the other messages are not to blame.
	err := target.WithQuote(fmt.Errorf("the other broker refuses a message with %v", &mqtt.Refusal{Code: refusal.Code}), refusal.ReasonString)
	switch e.reason = target.FullText(err); {
	case slices.Contains(finalCodes, refusal.Code):
		c.reject(e, e.reason)
	case refusal.Code == packet.CodeQuotaExceeded: // a full disk refuses all messages, and must cost only queue
		c.overQuota, c.isOutStalled = append(c.overQuota, e), true
		c.endSoon(err)
	default:
		e.losses++
		return err
	}
	return nil
}

// blamingCodes are the codes of DISCONNECT that a message can cause.
var blamingCodes = append([]packet.Code{
	packet.CodeUnspecifiedError, packet.CodeMalformedPacket, packet.CodeProtocolError, packet.CodeImplementationSpecificError,
	packet.CodeRetainNotSupported, packet.CodeQoSNotSupported,
}, finalCodes...)

// blameUnanswered counts the end of the connection against the messages that may have caused it.
func (c *connection) blameUnanswered(err error) {
	var refusal *mqtt.Refusal
	if !errors.Is(err, errClosed) && !(errors.As(err, &refusal) && slices.Contains(blamingCodes, refusal.Code)) {
		return
	}
	for _, e := range c.inFlight {
		if e.isUnanswered() {
			e.losses, e.reason = e.losses+1, target.FullText(err)
		}
	}
}

func (c *connection) finish(e *entry) {
	delete(c.inFlight, e.id())
	c.session.Finish(e.Seq)
	e.isFinished, e.Message = true, nil
}

// skip finishes an entry that does not go to the other broker, with a method of the Link.
func (c *connection) skip(e *entry, finish func(seq uint64)) {
	finish(e.Seq)
	e.isFinished, e.Message = true, nil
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
		e.isFinished, e.Message = true, nil
	}
	c.rejected = nil
	return nil
}
