package broker

import (
	"errors"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// incoming is the state of the QoS 1 and 2 messages that a client publishes,
// guarded by the connection's lock.
type incoming struct {
	session *session.Inbound
	pubacks session.AckOrder[pendingAck]
	pubrecs session.AckOrder[pendingAck]
	bytes   int // size of the unacknowledged messages
	// wasFull: the last message has used up the Receive Maximum, so the next one may have to wait.
	// Only the packet handler uses it.
	wasFull bool
	// waiting is nil unless the connection has awaitsRoom.
	waiting *waitingState
}

// ensureIncoming returns the state, and creates it at the first call: most connections never
// publish with QoS 1 or 2. Locked.
func (c *conn) ensureIncoming() *incoming {
	if c.incoming != nil {
		return c.incoming
	}
	limit := c.accepted.bounds.Load().ReceiveMaximum
	if c.format.version != packet.V5 || c.accepted.bounds.Load().ExcessWaits {
		limit = 65535 // these clients are paused, or their packets wait: see excess.go
	}
	c.incoming = &incoming{session: session.NewInbound(limit)}
	if c.accepted.resumed {
		c.incoming.session = session.NewResumedInbound(limit)
	}
	return c.incoming
}

// order returns the queue in which the PUBACKs, or the PUBRECs, wait for their turn.
func (in *incoming) order(qos uint8) *session.AckOrder[pendingAck] {
	if qos == 2 {
		return &in.pubrecs
	}
	return &in.pubacks
}

// unanswered counts the messages without PUBACK or PUBREC. in may be nil.
func (in *incoming) unanswered() int {
	if in == nil {
		return 0
	}
	return in.pubacks.Len() + in.pubrecs.Len()
}

// memoryBytes estimates the memory of the unacknowledged messages.
func (in *incoming) memoryBytes() int { return in.bytes + in.unanswered()*messageOverheadBytes }

// pendingAck is a PUBACK or PUBREC that is not sent yet. It waits until its message is committed
// and all earlier messages are answered.
type pendingAck struct {
	qos  uint8
	id   uint16
	code packet.Code
	// reason is the Reason String, if it has one.
	reason string
	// recorded: the session recorded the message and must be told when it is answered.
	recorded   bool
	size       int           // bytes of the message
	sum        uint64        // messageSum, for QoS 1
	receivedAt time.Duration // when the PUBLISH arrived, on metrics.clock
	span       event.Span    // nil if the message is not traced
}

// endSpan ends the message's span.
func (a *pendingAck) endSpan(failure string) {
	if a.span != nil {
		a.span.End(failure)
	}
}

// spanFailure returns the text of a Reason Code for a span, empty for success.
func spanFailure(code packet.Code) string {
	if code.Failed() {
		return code.String()
	}
	return ""
}

// connectionClosed is the failure of a message that was not answered because its connection ended.
const connectionClosed = "connection closed"

// endSpan ends the message's span when its turn to be answered has come. Locked.
func (c *conn) endSpan(a *pendingAck) {
	if a.span != nil && c.phase.Load() != phaseServing {
		a.span.End(connectionClosed)
		return
	}
	a.endSpan(spanFailure(a.code))
}

// publishDone handles the Link's answer for a message of QoS 1 or 2.
func (c *conn) publishDone(a pendingAck, token session.Token, err error) {
	if a.span != nil {
		a.span.Commit(err)
	}
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		a.endSpan(connectionClosed)
		return
	}
	switch {
	case isTenantLimit(c.accepted.namespace, err):
		c.broker.metrics.publishRefused[refusedTenantLimit].Add(1)
	case errors.Is(err, session.ErrRetainFull):
		c.broker.metrics.publishRefused[refusedRetainFull].Add(1)
		c.warnOfRetainedLimit("retained message refused: the limit for retained messages is reached")
	case errors.Is(err, session.ErrNoSpace):
		c.broker.metrics.publishRefused[refusedNoSpace].Add(1)
	}
	if session.IsPartial(err) || errors.Is(err, session.ErrNoSpace) || errors.Is(err, session.ErrQuota) {
		c.beginDelay(Delay{Cause: DelayRefused, Detail: err.Error()}, 0)
	}
	if session.IsPartial(err) && c.format.version != packet.V5 {
		// A queue with the policy reject is full, and MQTT 3 has no Reason Code for this. Closing
		// the connection would make the publisher send the message again and again, although all
		// other subscribers have it. So the message is acknowledged, and the loss is counted.
		err = nil
	}
	if err != nil {
		code, ok := errorCode(err)
		if !ok || c.format.version != packet.V5 {
			c.closeOnClusterError(err) // the answer is never sent, but later packets may wait for it
			a.endSpan(err.Error())
			a.span = nil
		}
		a.code, a.reason = code, ""
	}
	in := c.incoming
	order := in.order(a.qos)
	if order.Done(token, a) {
		c.sendReadyAcks(in, order)
	}
}

// Answered is part of session.Publisher: it handles the answers to messages of QoS 1.
func (c *conn) Answered(tokens []session.Token, err error) {
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		return
	}
	if err != nil { // this node's process has ended
		c.closeOnClusterError(err)
		return
	}
	in := c.incoming
	next := false
	for _, t := range tokens {
		next = in.pubacks.Confirm(t) || next
	}
	if next {
		c.sendReadyAcks(in, &in.pubacks)
	}
}

// warnOfRetainedLimit logs the name of a client that has met the limit for retained messages.
func (c *conn) warnOfRetainedLimit(text string) {
	if more, ok := c.broker.throttles.retainRefused.Allow(time.Now()); ok {
		c.broker.log.Warn(text, "client", c.accepted.clientID, "others", more)
	}
}

// abandonAcks ends the spans of messages whose answers the Link does not give any more, because it
// is closed.
func (c *conn) abandonAcks() {
	c.io.Lock()
	defer c.unlock()
	in := c.incoming
	if in == nil {
		return
	}
	end := func(a pendingAck) {
		if a.span != nil {
			a.span.Commit(session.ErrClosed)
			a.span.End(connectionClosed)
		}
	}
	in.pubacks.Clear(end)
	in.pubrecs.Clear(end)
}

// ackWithoutCommit answers a PUBLISH that needs no commit, after the answers to earlier ones.
// Locked.
func (c *conn) ackWithoutCommit(in *incoming, a pendingAck) {
	if a.code.Failed() && c.format.version != packet.V5 {
		a.endSpan(spanFailure(a.code))
		c.closeLocked(closeReason{code: a.code, notify: true, text: "packet identifier in use"})
		return
	}
	order := in.order(a.qos)
	if order.Done(order.Push(a), a) {
		c.sendReadyAcks(in, order)
	}
}

// batchedAcks are the Packet Identifiers of packets that sendBatchedAcks will acknowledge: messages
// of QoS 1 and 2 that session.Link.Pass has finished at once, and PUBRELs of a transient session. A
// message is added only if no earlier one waits for its answer.
type batchedAcks struct{ pubacks, pubrecs, pubrels []uint16 }

func (a *batchedAcks) isEmpty() bool { return len(a.pubacks)+len(a.pubrecs)+len(a.pubrels) == 0 }

// sendBatchedAcks writes the acknowledgements and empties the batch. Locked.
func (c *conn) sendBatchedAcks(a *batchedAcks) {
	if a.isEmpty() {
		return
	}
	for _, id := range a.pubrecs {
		c.incoming.session.Answered(2, id, false)
	}
	delay := time.Since(transport.At(c.io.Heard.Load()))
	c.appendAcks(packet.TypePuback, a.pubacks)
	c.appendAcks(packet.TypePubrec, a.pubrecs)
	c.broker.metrics.ackDelays[0].ObserveAll(len(a.pubacks), delay)
	c.broker.metrics.ackDelays[1].ObserveAll(len(a.pubrecs), delay)
	c.handleTransientPubrels(a.pubrels)
	*a = batchedAcks{a.pubacks[:0], a.pubrecs[:0], a.pubrels[:0]}
}

// appendAcks puts acknowledgements of success into the output. Locked.
func (c *conn) appendAcks(t packet.Type, ids []uint16) {
	if len(ids) == 0 || c.phase.Load() >= phaseClosing || c.io.IsMute() {
		return
	}
	dst := c.io.Output()
	for _, id := range ids {
		p := packet.Ack{Type: t, PacketID: id}
		dst = p.Append(dst, c.format.version)
	}
	c.io.SetOutput(dst)
	c.broker.metrics.packetsSent[t].Add(uint64(len(ids)))
}

// handleTransientPubrels handles PUBRELs to a transient session. Locked.
func (c *conn) handleTransientPubrels(ids []uint16) {
	if len(ids) == 0 {
		return
	}
	in, known := c.ensureIncoming().session, ids[:0]
	for _, id := range ids {
		switch in.Pubrel(id) {
		case session.InboundKnown:
			in.Completed(id, true)
			known = append(known, id)
		case session.InboundUnknown:
			c.appendAck(packet.TypePubcomp, id, packet.CodePacketIdentifierNotFound, "")
		}
	}
	c.appendAcks(packet.TypePubcomp, known)
	c.resumePending()
}

// sendReadyAcks writes the PUBACKs or PUBRECs whose messages are answered, up to the first one that
// is not. Locked.
func (c *conn) sendReadyAcks(in *incoming, order *session.AckOrder[pendingAck]) {
	now := c.broker.metrics.clock()
	for {
		a, ok := order.Pop()
		if !ok {
			break
		}
		if a.recorded {
			in.session.Answered(a.qos, a.id, a.code.Failed())
			in.bytes -= a.size
			c.broker.metrics.ackDelays[a.qos-1].Observe(now - a.receivedAt)
		}
		if w := in.waiting; w != nil && a.qos == 1 && w.sums[a.id] == a.sum {
			delete(w.sums, a.id)
		}
		c.endSpan(&a)
		t := packet.TypePuback
		if a.qos == 2 {
			t = packet.TypePubrec
		}
		c.appendAck(t, a.id, a.code, a.reason)
	}
	c.resumePending()
	c.resumePublisher()
}

// handleDurablePubrel handles PUBREL, the publisher's second packet of QoS 2 ([MQTT-4.3.3-11]), to a
// durable session. Its shard may know the exchange.
func (c *conn) handleDurablePubrel(id uint16) {
	c.io.Lock()
	if c.phase.Load() != phaseServing {
		c.unlock()
		return
	}
	result := c.ensureIncoming().session.Pubrel(id)
	if result == session.InboundUnknown {
		c.appendAck(packet.TypePubcomp, id, packet.CodePacketIdentifierNotFound, "")
	}
	c.unlock()
	if result == session.InboundKnown || result == session.InboundAsk {
		c.beginRequest(requestOverheadBytes)
		c.accepted.link.Released(id, func(known bool, err error) {
			c.pubrelDone(id, known, err)
			c.endRequest(requestOverheadBytes)
		})
	}
}

// pubrelDone handles the Link's answer for a PUBREL.
func (c *conn) pubrelDone(id uint16, known bool, err error) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != phaseServing {
		return
	}
	if err != nil {
		c.closeOnClusterError(err)
		return
	}
	code := packet.CodeSuccess
	if !c.incoming.session.Completed(id, known) {
		code = packet.CodePacketIdentifierNotFound
	}
	c.appendAck(packet.TypePubcomp, id, code, "")
	c.resumePending()
}
