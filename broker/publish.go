package broker

import (
	"cmp"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file handles the messages that a client publishes. It checks a PUBLISH, lets the session
// record it, and hands its message to the Cluster (Cluster.PublishQoS0, Link.Publish or
// Link.Received). publish_ack.go handles the answers.

// topicNames are the Topic Names that a client has used, as the cluster names them. aliases has those of its Topic Aliases.
// last saves an allocation if the next message has the same name; the ledger does not count it, so
// it is limited to maxLastNameBytes.
type topicNames struct {
	last string
	// mountBytes is the length of what the client's tenant has put before last.
	mountBytes uint16
	aliases    delivery.TakenAliases
	// hasNew: one of them was in a PUBLISH without DUP. Libraries repeat their messages without the application.
	hasNew bool
}

// handlePublish checks a PUBLISH and hands its message to the Cluster.
func (c *conn) handlePublish(s *scratch, h packet.Header, body []byte) error {
	answer := access.TopicAllowed
	if c.service != nil {
		next, ok := c.takeAnswer(s)
		if !ok {
			c.broker.metrics.publishRefused[refusedEnded].Add(1)
			return nil
		}
		answer = next.verdict.Answer
	}
	p := &s.publish
	if err := p.Decode(h, body, c.format.version); err != nil {
		return c.recordBadPublish(h, body, err)
	}
	if err := p.CheckClient(); err != nil {
		return c.recordBadPublish(h, body, err)
	}
	c.followStoredLimits()
	name, err := c.topicName(p)
	if err != nil {
		return c.recordBadPublish(h, body, err)
	}
	if ns := c.accepted.namespace; ns != nil {
		if p.Forward, err = message.MountProperties(p.Forward, ns); err != nil {
			return c.recordBadPublish(h, body, &packet.Error{Code: packet.CodeTopicNameInvalid, Packet: packet.TypePublish, Reason: err.Error()})
		}
	}
	if err := c.limitPublishRate(len(c.own(name)), len(p.Payload)); err != nil {
		return c.recordBadPublish(h, body, err)
	}
	if !c.topicNames.hasNew && !p.Dup {
		c.topicNames.hasNew = true
		c.endResuming()
	}
	p.HasExpiry, p.MessageExpiry = c.broker.config.ExpiryLimits.shorten(name, p.HasExpiry, p.MessageExpiry)
	c.broker.slowdowns.pauseIfSlowed(c, name)
	c.broker.metrics.received[p.QoS].Observe(len(p.Payload))
	var span event.Span
	if t := c.broker.config.Tracer; t != nil {
		span = t.Publish(event.TracedMessage{Topic: name, Properties: p.Forward, Bytes: len(p.Payload), QoS: uint8(p.QoS), Client: c.accepted.clientID})
	}
	var denied denial
	if e := c.broker.findControl(name, p.Forward); e == nil {
		denied = c.checkPublish(p, name, answer)
	} else if denied, err = c.refuseControlInPublish(p, name, e); err != nil {
		if span != nil {
			span.End(spanFailure(denied.code))
		}
		return err
	}
	code := denied.code
	if !code.Failed() {
		s.published++
		c.rememberPublish(s, name)
		if s.isWatched = c.isPublishWatched(name); s.isWatched {
			c.recordPublish(event.Publish, p, name, code, "")
		}
	}
	if events := c.broker.config.Events; events.IsObserved() && !code.Failed() {
		message.Fill(&s.message, p, name, c.accepted.clientID)
		events.Observe(&s.message)
	}
	if p.QoS == packet.QoS0 {
		err := c.publishQoS0(s, name, denied)
		if span != nil {
			span.End(spanFailure(code))
		}
		return err
	}
	return c.publishWithAck(s, name, denied, span)
}

// publishQoS0 hands the message of s.publish to the Cluster, unless it is denied.
func (c *conn) publishQoS0(s *scratch, name string, denied denial) error {
	if denied.code.Failed() {
		return c.refusePublish(denied)
	}
	p, m := &s.publish, &s.message
	message.Fill(m, p, name, c.accepted.clientID)
	m.User = c.messageUser()
	follows := c.accepted.mustFollow(p.Retain)
	if p.Retain { // [MQTT-3.3.1-5]; before the match, see session.Link
		c.retainQoS0(c.copyMessage(s, name))
	}
	if a := c.accepted; a.behindWill {
		if a.link.Hold(m) {
			return nil
		}
		a.behindWill = false
	}
	if follows {
		c.follow(s, name)
	} else if c.broker.cluster.PublishQoS0(m) {
		c.broker.slowdowns.pauseForCongestion(c, m.Topic)
	}
	return nil
}

// topicAliasMaximum is how many Topic Aliases a client with these limits may use.
func (b *Broker) topicAliasMaximum(l *admission.Limits) int {
	if l.NoTopicAliases {
		return 0
	}
	return b.config.TopicAliasMaximum
}

// topicName returns the cluster's name for the Topic Name of a PUBLISH, also if the packet has only a Topic Alias.
func (c *conn) topicName(p *packet.Publish) (string, error) {
	if p.HasAlias && int(p.TopicAlias) > c.broker.topicAliasMaximum(c.accepted.bounds.Load().Limits) { // [MQTT-3.3.2-9]
		return "", &packet.Error{Code: packet.CodeTopicAliasInvalid, Packet: packet.TypePublish, Reason: "topic alias is above the maximum"}
	}
	if c.topicNames == nil {
		c.topicNames = new(topicNames)
	}
	if len(p.Topic) == 0 {
		name := c.topicNames.aliases.Name(p.TopicAlias)
		if name == "" { // MQTT 5 §3.3.2.3.4
			return "", &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypePublish, Reason: "topic alias has no topic name"}
		}
		return name, nil
	}
	name := c.topicNames.last
	if string(p.Topic) != name[c.topicNames.mountBytes:] {
		name = c.accepted.namespace.Mount(string(p.Topic))
		if err := topic.ValidateName(name); err != nil { // [MQTT-3.3.2-2]
			return "", &packet.Error{Code: packet.CodeTopicNameInvalid, Packet: packet.TypePublish, Reason: err.Error()}
		}
		if len(name) <= maxLastNameBytes {
			c.topicNames.last, c.topicNames.mountBytes = name, uint16(len(name)-len(p.Topic))
		}
	}
	if c.accepted.bounds.Load().IsTooLong(name[len(name)-len(p.Topic):]) { // also the last one, because the limits may have changed
		return "", c.broker.admission.Refuse(admission.LimitTopic, packet.TypePublish)
	}
	if p.HasAlias {
		if err := c.setAlias(p.TopicAlias, name); err != nil {
			return "", err
		}
	}
	return name, nil
}

// setAlias assigns a Topic Name to one of the client's Topic Aliases. MQTT has no limit for
// their bytes, so the connection must end if they take too many.
func (c *conn) setAlias(alias uint16, name string) error {
	grown := c.topicNames.aliases.Set(alias, name)
	c.addMemory(memory.Aliases, grown)
	if grown > 0 && c.topicNames.aliases.Bytes() > maxAliasBytes {
		return c.broker.admission.Refuse(admission.LimitTopicAliases, packet.TypePublish)
	}
	return nil
}

// IsReserved reports whether a Topic Name is reserved for the server, or looks like the filter
// of a Shared Subscription, also within a tenant.
func IsReserved(name string) bool {
	if name[0] != '$' {
		return false
	}
	_, own := topic.SplitTenant(name)
	return topic.IsSystem(name) || strings.HasPrefix(own, "$share/")
}

// denial says why a PUBLISH is refused. The zero value allows it. One Reason Code stands for several causes, so the check that
// fails gives the Reason String too. That is empty if the code says all that the client may know.
type denial struct {
	code   packet.Code
	reason string
}

// asError returns the error that ends the connection for d.
func (d denial) asError() error {
	return &packet.Error{Code: d.code, Packet: packet.TypePublish, Reason: cmp.Or(d.reason, "not authorized to publish to this topic")}
}

// checkPublish decides whether the client may send a PUBLISH. answer is that of the client's service.
func (c *conn) checkPublish(p *packet.Publish, name string, answer access.TopicAnswer) denial {
	if IsReserved(name) {
		return denial{c.recordDenial(p, name, packet.CodeTopicNameInvalid, event.DeniedReserved), event.DeniedReserved}
	}
	if c.accepted.bounds.Load().IsTooLarge(p.Payload) {
		return denial{c.recordDenial(p, name, packet.CodeQuotaExceeded, event.DeniedPayload), event.DeniedPayload} // a PUBACK cannot have 0x95
	}
	if permissions := c.permissions.Load(); permissions != nil && !(*permissions).Publish(name, p.QoS, p.Retain) {
		return denial{code: c.recordDenial(p, name, packet.CodeNotAuthorized, event.DeniedPublish)}
	}
	if answer != access.TopicAllowed {
		return denial{code: c.recordDenial(p, name, packet.CodeNotAuthorized, event.DeniedPublish+event.ByBackEnd+string(answer))}
	}
	if p.Retain && len(p.Payload) == 0 {
		c.recordPublish(event.Clear, p, name, packet.CodeSuccess, "")
	}
	return denial{}
}

// refusePublish counts a PUBLISH that the client may not send. It returns the error that ends
// the connection, if Config.DisconnectDenied asks for that.
func (c *conn) refusePublish(d denial) error {
	if d.code == packet.CodeQuotaExceeded {
		c.broker.metrics.publishRefused[refusedTooLarge].Add(1)
		return nil
	}
	c.broker.metrics.publishRefused[refusedNotAuthorized].Add(1)
	if !c.broker.config.DisconnectDenied {
		return nil
	}
	return d.asError()
}

// copyMessage returns the message of s.publish, in memory of its own.
func (c *conn) copyMessage(s *scratch, name string) *shoalpb.Message {
	p := &s.publish
	m := s.slab.Own(p, name, c.accepted.clientID)
	m.User = c.messageUser()
	if p.Retain {
		m.Payer = c.accepted.payer
	}
	return m
}

// publishWithAck lets the session record a message of QoS 1 or 2 and hands the message to the Link.
// publish_ack.go handles the Link's answer. A message that is denied is recorded too, because
// its answer must wait for the answers to earlier messages.
//
// Most messages concern only transient subscribers: see session.Link.Pass. If they are on this
// node, and no earlier message waits for its answer, this one need not wait either: see batchedAcks.
func (c *conn) publishWithAck(s *scratch, name string, denied denial, span event.Span) error {
	p := &s.publish
	qos, id := uint8(p.QoS), p.PacketID
	s.withAck++
	c.accepted.beginLinkPath()
	pass := !denied.code.Failed() && span == nil && !s.isWatched && (qos == 1 || !c.accepted.durable)
	published := s.takeTimestamp()
	if pass {
		message.Fill(&s.message, p, name, c.accepted.clientID)
		s.message.PublishedUs, s.message.User = published, c.messageUser()
	}
	atOnce := pass && !c.broker.memory.IsShort(memory.PausePublishers)
	if atOnce && qos == 1 && c.incoming == nil {
		if c.accepted.link.Pass(&s.message, nil, 0) == session.PassedOn {
			s.acksOut.pubacks = append(s.acksOut.pubacks, id)
			return nil
		}
	}
	var sum uint64
	if qos == 1 {
		sum = messageSum(name, p.Payload)
	}
	c.io.Lock()
	in := c.ensureIncoming()
	if qos == 1 && in.waiting.isRepeat(id, sum) { // one PUBACK answers both
		c.unlock()
		if span != nil {
			span.End("")
		}
		return nil
	}
	result := in.session.Publish(qos, id)
	if result != session.InboundNew && !s.acksOut.isEmpty() { // one of them may change that
		c.sendBatchedAcks(&s.acksOut)
		result = in.session.Publish(qos, id)
	}
	in.wasFull = c.isReceiveMaximumReached()
	if atOnce && qos == 2 && result == session.InboundNew && in.pubrecs.Len() == 0 {
		c.unlock()
		if c.accepted.link.Pass(&s.message, nil, 0) == session.PassedOn {
			s.acksOut.pubrecs = append(s.acksOut.pubrecs, id)
			return nil
		}
		c.io.Lock()
	}
	c.sendBatchedAcks(&s.acksOut)
	a := pendingAck{qos: qos, id: id, sum: sum, size: len(p.Payload) + len(p.Forward), receivedAt: c.broker.metrics.clock(), span: span}
	if len(name) > messageOverheadBytes { // messageOverheadBytes includes shorter names
		a.size += len(name)
	}
	var token session.Token
	switch result {
	case session.InboundNew:
		a.recorded = true
		token = in.order(qos).Push(a)
		in.bytes += a.size
		c.pausePublisher()
	case session.InboundRepeat:
		c.ackWithoutCommit(in, a)
	case session.InboundInUse:
		a.code = packet.CodePacketIdentifierInUse
		c.ackWithoutCommit(in, a)
	}
	c.unlock()
	switch result {
	case session.InboundExceeded: // [MQTT-3.3.4-7]
		a.endSpan(spanFailure(packet.CodeReceiveMaximumExceeded))
		return &packet.Error{Code: packet.CodeReceiveMaximumExceeded, Packet: packet.TypePublish, Reason: "receive maximum exceeded"}
	case session.InboundNew:
		if denied.code.Failed() {
			return c.denyPublish(p.Dup, a, token, denied)
		}
		if pass && qos == 1 {
			switch c.accepted.link.Pass(&s.message, c, token) {
			case session.PassedOn:
				c.publishDone(a, token, nil)
				return nil
			case session.PassedLater:
				return nil
			}
		}
		m := c.copyMessage(s, name)
		m.PublishedUs = published
		c.routePublish(p.Dup, m, a, token)
	}
	return nil
}

// denyPublish answers a PUBLISH that is refused: with the Reason Code in MQTT 5, and with a
// normal acknowledgement in MQTT 3, which has no codes.
func (c *conn) denyPublish(dup bool, a pendingAck, token session.Token, d denial) error {
	if err := c.refusePublish(d); err != nil {
		a.endSpan(spanFailure(d.code))
		return err
	}
	if c.format.version == packet.V5 {
		a.code, a.reason = d.code, d.reason
	}
	if dup && a.qos == 2 && c.accepted.durable && a.code.Failed() {
		// An earlier connection may have begun the exchange while it was allowed. The client
		// considers it finished after this answer, so the shard must finish it too.
		c.accepted.link.Released(a.id, func(_ bool, err error) { c.publishDone(a, token, err) })
		return nil
	}
	c.publishDone(a, token, nil)
	return nil
}

// routePublish hands a message to the Link. For a QoS 2 message of a durable publisher it calls
// Received, so that the shard accepts the message only once.
func (c *conn) routePublish(dup bool, m *shoalpb.Message, a pendingAck, token session.Token) {
	if a.span != nil {
		a.span.Route()
	}
	done := func(err error) { c.publishDone(a, token, err) }
	if c.isPublishWatched(m.Topic) {
		done = c.withAnswerEvent(m, a.id, done)
	}
	if a.qos == 2 && c.accepted.durable {
		c.accepted.link.Received(a.id, dup, m, done)
	} else {
		c.accepted.link.Publish(m, done)
	}
}

// retainQoS0 sends a retained message of QoS 0 to its register.
func (c *conn) retainQoS0(m *shoalpb.Message) {
	bytes := len(m.Topic) + len(m.Payload) + len(m.Properties) + messageOverheadBytes
	c.beginRequest(bytes)
	c.io.Lock()
	if c.retaining++; c.retaining >= maxRetaining {
		c.io.Pause(pausePublish)
	}
	c.unlock()
	c.accepted.link.Retain(m, func() {
		c.io.Lock()
		c.retaining--
		c.resumePublisher()
		c.resumePending()
		c.unlock()
		c.endRequest(bytes)
	})
}

// pausePublisher stops reading from a client while too many of its messages are unanswered,
// or while memory is short. Locked.
func (c *conn) pausePublisher() {
	if c.hasTooManyUnanswered() {
		c.io.Pause(pausePublish)
	}
	if c.broker.memory.IsShort(memory.PausePublishers) && c.io.Paused()&pauseMemory == 0 {
		c.io.Pause(pauseMemory)
		c.broker.memory.Pause(c)
	}
}

// resumePublisher reads from a client again after pausePublisher has paused it for its unanswered
// messages. Locked.
func (c *conn) resumePublisher() {
	if c.io.Paused()&pausePublish != 0 && !c.hasTooManyUnanswered() {
		c.resume(pausePublish)
	}
}

// hasTooManyUnanswered reports whether too many messages of the client are unanswered. It counts
// those of QoS 1 and 2 only for MQTT 3 clients: for others the Receive Maximum limits them.
// Locked.
func (c *conn) hasTooManyUnanswered() bool {
	if c.retaining >= maxRetaining {
		return true
	}
	in, config := c.incoming, &c.broker.config
	switch {
	case in == nil:
		return false
	case c.awaitsRoom && c.hasTooMuchWaiting(), in.bytes > config.MaxUnfinishedBytes:
		return true
	case c.awaitsRoom && in.pubrecs.Len() == 0: // its PINGREQ and its acknowledgements are behind them
		return in.memoryBytes() > config.MaxUnfinishedBytes
	}
	return c.format.version != packet.V5 && in.unanswered() >= int(c.accepted.bounds.Load().ReceiveMaximum)
}
