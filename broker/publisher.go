package broker

import (
	"strings"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/alias"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/broker/tracing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// publisher handles the messages that a client publishes. It checks a PUBLISH, lets the
// session record it, and hands its message to the Cluster (Cluster.PublishQoS0, Link.Publish
// or Link.Received). answers.go handles the answers.
//
// The unanswered messages are in flow.incoming, because subscriptions have to wait for them.
type publisher struct{ *conn }

// topicNames are Topic Names that a client has used: aliases lets it send an alias instead,
// and last saves memory if the next message has the same name. Nobody counts last, so it is never
// longer than maxLastName.
type topicNames struct {
	last    string
	aliases alias.Taken
}

// handlePublish checks a PUBLISH and hands its message to the Cluster.
func (c *publisher) handlePublish(s *scratch, h packet.Header, body []byte) error {
	p := &s.publish
	if err := p.Decode(h, body, c.format.version); err != nil {
		return err
	}
	if err := p.CheckClient(); err != nil {
		return err
	}
	name, err := c.topicName(p)
	if err != nil {
		return err
	}
	if err := c.flow.meterPublish(len(name) + len(p.Payload)); err != nil {
		return err
	}
	c.node.slowdowns.pause(c.conn, name)
	c.node.metrics.received[p.QoS].Observe(len(p.Payload))
	var span tracing.Span
	if t := c.node.config.Tracer; t != nil {
		span = t.Publish(tracing.Message{Topic: name, Properties: p.Forward, Bytes: len(p.Payload), QoS: uint8(p.QoS), Client: c.accepted.client})
	}
	code := c.checkPublish(p, name)
	if !code.Failed() && c.node.isWatched() {
		e := about(c.conn, event.Publish, "", name, uint8(p.QoS))
		e.PacketID = p.PacketID
		c.node.config.Events.Note(e)
	}
	if p.QoS == packet.QoS0 {
		err := c.publishQoS0(s, name, code)
		if span != nil {
			span.End(failure(code))
		}
		return err
	}
	return c.publish(s, name, code, span)
}

// publishQoS0 hands the message of s.publish to the Cluster, unless code refuses it.
func (c *publisher) publishQoS0(s *scratch, name string, code packet.Code) error {
	if code.Failed() {
		return c.refusePublish(code)
	}
	p, m := &s.publish, &s.message
	message.Fill(m, p, name, c.accepted.client)
	if p.Retain { // [MQTT-3.3.1-5]; before the match, see session.Link
		c.retain(c.message(s, name))
	}
	if a := c.accepted; a.behindWill {
		if a.link.Hold(m) {
			return nil
		}
		a.behindWill = false
	}
	c.node.slowdowns.publishQoS0(c.conn, m)
	return nil
}

// topicAliasMaximum is how many Topic Aliases a client with these limits may use.
func (n *node) topicAliasMaximum(l *admission.Limits) int {
	if l.NoTopicAliases {
		return 0
	}
	return n.config.TopicAliasMaximum
}

// topicName returns the Topic Name of a PUBLISH, also if the packet has only a Topic Alias.
func (c *publisher) topicName(p *packet.Publish) (string, error) {
	if p.HasAlias && int(p.TopicAlias) > c.node.topicAliasMaximum(c.accepted.bounds.Limits) { // [MQTT-3.3.2-9]
		return "", &packet.Error{Code: packet.CodeTopicAliasInvalid, Packet: packet.TypePublish, Reason: "topic alias is above the maximum"}
	}
	if c.flow.names == nil {
		c.flow.names = new(topicNames)
	}
	if len(p.Topic) == 0 {
		name := c.flow.names.aliases.Name(p.TopicAlias)
		if name == "" { // MQTT 5 §3.3.2.3.4
			return "", &packet.Error{Code: packet.CodeProtocolError, Packet: packet.TypePublish, Reason: "topic alias has no topic name"}
		}
		return name, nil
	}
	name := c.flow.names.last
	if string(p.Topic) != name {
		name = string(p.Topic)
		if err := topic.ValidateName(name); err != nil { // [MQTT-3.3.2-2]
			return "", &packet.Error{Code: packet.CodeTopicNameInvalid, Packet: packet.TypePublish, Reason: err.Error()}
		}
		if c.accepted.bounds.IsTooLong(name) {
			return "", c.node.admission.Refuse(admission.LimitTopic, packet.TypePublish)
		}
		if len(name) <= maxLastName {
			c.flow.names.last = name
		}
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
func (c *publisher) setAlias(alias uint16, name string) error {
	grown := c.flow.names.aliases.Set(alias, name)
	c.hold(memory.Aliases, grown)
	if grown > 0 && c.flow.names.aliases.Bytes() > maxAliasBytes {
		return c.node.admission.Refuse(admission.LimitTopicAliases, packet.TypePublish)
	}
	return nil
}

// IsReserved reports whether a Topic Name is reserved for the server, or looks like the filter
// of a Shared Subscription.
func IsReserved(name string) bool {
	return name[0] == '$' && (topic.IsSystem(name) || strings.HasPrefix(name, "$share/"))
}

// reservedTopic is the reason that a client gets for 0x90.
const reservedTopic = "only the server publishes to topics below $SYS and $share"

// checkPublish returns the Reason Code with which a PUBLISH is refused, or CodeSuccess.
func (c *publisher) checkPublish(p *packet.Publish, name string) packet.Code {
	if IsReserved(name) {
		return packet.CodeTopicNameInvalid
	}
	if c.accepted.bounds.IsTooLarge(p.Payload) {
		c.node.noteTopic(event.Deny, c.accepted.client, name, "the payload is larger than max-payload-bytes")
		return packet.CodeQuotaExceeded // a PUBACK cannot have 0x95
	}
	if may := c.may.Load(); may != nil && !(*may).Publish(name, p.QoS, p.Retain) {
		c.node.noteTopic(event.Deny, c.accepted.client, name, "not authorized to publish to it")
		return packet.CodeNotAuthorized
	}
	if p.Retain && len(p.Payload) == 0 {
		c.node.noteTopic(event.Clear, c.accepted.client, name, "")
	}
	return packet.CodeSuccess
}

// noting returns a done function that also records the answer to a message.
func (c *publisher) noting(m *shoalpb.Message, id uint16, done func(error)) func(error) {
	e := about(c.conn, event.Answer, "", m.Topic, uint8(m.Qos))
	e.PacketID = id
	return func(err error) {
		if e.Reason = "stored for all subscribers"; err != nil {
			e.Reason = err.Error()
		}
		c.node.config.Events.Note(e)
		done(err)
	}
}

// refusePublish counts a PUBLISH that the client may not send. It returns the error that ends
// the connection, if Config.DisconnectDenied asks for that.
func (c *publisher) refusePublish(code packet.Code) error {
	if code == packet.CodeQuotaExceeded {
		c.node.metrics.publishRefused[refusedTooLarge].Add(1)
		return nil
	}
	c.node.metrics.publishRefused[refusedNotAuthorized].Add(1)
	if !c.node.config.DisconnectDenied {
		return nil
	}
	reason := "not authorized to publish to this topic"
	if code == packet.CodeTopicNameInvalid {
		reason = reservedTopic
	}
	return &packet.Error{Code: code, Packet: packet.TypePublish, Reason: reason}
}

// message returns the message of s.publish. It owns its memory.
func (c *publisher) message(s *scratch, name string) *shoalpb.Message {
	p := &s.publish
	m := s.slab.Own(p, name, c.accepted.client)
	if p.Retain {
		m.Payer = c.accepted.payer
	}
	return m
}

// publish lets the session record a message of QoS 1 or 2 and hands the message to the Link.
// answers.go handles the Link's answer. A message that code refuses is recorded too, because
// its answer must wait for the answers to earlier messages.
//
// Most messages concern only transient subscribers: see session.Link.Pass. If they are on this
// node, and no earlier message waits for its answer, this one need not wait either: see answers.
func (c *publisher) publish(s *scratch, name string, code packet.Code, span tracing.Span) error {
	p := &s.publish
	qos, id := uint8(p.QoS), p.PacketID
	pass := !code.Failed() && span == nil && !c.node.isWatched() && (qos == 1 || !c.accepted.durable)
	published := s.publishedUs()
	if pass {
		message.Fill(&s.message, p, name, c.accepted.client)
		s.message.PublishedUs = published
	}
	atOnce := pass && !c.node.memory.IsShort(memory.PausePublishers)
	if atOnce && qos == 1 && c.flow.incoming == nil {
		if c.accepted.link.Pass(&s.message, nil, 0) == session.PassedOn {
			s.answers.pubacks = append(s.answers.pubacks, id)
			return nil
		}
	}
	c.io.Lock()
	in := c.incomingState()
	result := in.session.Publish(qos, id)
	if result != session.InboundNew && !s.answers.isEmpty() { // one of them may change that
		c.answerAll(&s.answers)
		result = in.session.Publish(qos, id)
	}
	if atOnce && qos == 2 && result == session.InboundNew && in.pubrecs.Len() == 0 {
		c.io.Unlock()
		if c.accepted.link.Pass(&s.message, nil, 0) == session.PassedOn {
			s.answers.pubrecs = append(s.answers.pubrecs, id)
			return nil
		}
		c.io.Lock()
	}
	c.answerAll(&s.answers)
	a := answer{qos: qos, id: id, size: len(p.Payload) + len(p.Forward), at: c.node.metrics.clock(), span: span}
	if len(name) > messageBytes { // messageBytes includes shorter names
		a.size += len(name)
	}
	var token session.Token
	switch result {
	case session.InboundNew:
		a.counted = true
		token = in.order(qos).Push(a)
		in.bytes += a.size
		c.pausePublisher()
	case session.InboundRepeat:
		c.answerAtOnce(in, a)
	case session.InboundInUse:
		a.code = packet.CodePacketIdentifierInUse
		c.answerAtOnce(in, a)
	}
	c.unlock()
	switch result {
	case session.InboundExceeded: // [MQTT-3.3.4-7]
		a.end(failure(packet.CodeReceiveMaximumExceeded))
		return &packet.Error{Code: packet.CodeReceiveMaximumExceeded, Packet: packet.TypePublish, Reason: "receive maximum exceeded"}
	case session.InboundNew:
		if code.Failed() {
			return c.deny(p.Dup, a, token, code)
		}
		if pass && qos == 1 {
			switch c.accepted.link.Pass(&s.message, c, token) {
			case session.PassedOn:
				c.published(a, token, nil)
				return nil
			case session.PassedLater:
				return nil
			}
		}
		m := c.message(s, name)
		m.PublishedUs = published
		c.route(p.Dup, m, a, token)
	}
	return nil
}

// deny answers a PUBLISH that is refused: with the Reason Code in MQTT 5, and with a
// normal acknowledgement in MQTT 3, which has no codes.
func (c *publisher) deny(dup bool, a answer, token session.Token, code packet.Code) error {
	if err := c.refusePublish(code); err != nil {
		a.end(failure(code))
		return err
	}
	if c.format.version == packet.V5 {
		a.code = code
	}
	if dup && a.qos == 2 && c.accepted.durable && a.code.Failed() {
		// An earlier connection may have begun the exchange while it was allowed. The client
		// considers it finished after this answer, so the shard must finish it too.
		c.accepted.link.Released(a.id, func(_ bool, err error) { c.published(a, token, err) })
		return nil
	}
	c.published(a, token, nil)
	return nil
}

// route hands a message to the Link. For a QoS 2 message of a durable publisher it calls
// Received, so that the shard accepts the message only once.
func (c *publisher) route(dup bool, m *shoalpb.Message, a answer, token session.Token) {
	if a.span != nil {
		a.span.Route()
	}
	done := func(err error) { c.published(a, token, err) }
	if c.node.isWatched() {
		done = c.noting(m, a.id, done)
	}
	if a.qos == 2 && c.accepted.durable {
		c.accepted.link.Received(a.id, dup, m, done)
	} else {
		c.accepted.link.Publish(m, done)
	}
}

// retain sends a retained message of QoS 0 to its register.
func (c *publisher) retain(m *shoalpb.Message) {
	weight := len(m.Topic) + len(m.Payload) + len(m.Properties) + messageBytes
	c.flow.ask(weight)
	c.io.Lock()
	if c.flow.retaining++; c.flow.retaining >= maxRetaining {
		c.io.Pause(pausePublish)
	}
	c.io.Unlock()
	c.accepted.link.Retain(m, func() {
		c.io.Lock()
		c.flow.retaining--
		c.publishOn()
		c.flow.work()
		c.unlock()
		c.flow.answered(weight)
	})
}

// pausePublisher stops reading from a client while too many of its messages are unanswered,
// or while memory is short. Locked.
func (c *publisher) pausePublisher() {
	if c.unfinishedTooMany() {
		c.io.Pause(pausePublish)
	}
	if c.node.memory.IsShort(memory.PausePublishers) && c.io.Paused()&pauseMemory == 0 {
		c.io.Pause(pauseMemory)
		c.node.memory.Pause(c.conn)
	}
}

// publishOn reads from a client again after pausePublisher has paused it for its unanswered
// messages. Locked.
func (c *publisher) publishOn() {
	if c.io.Paused()&pausePublish != 0 && !c.unfinishedTooMany() {
		c.resume(pausePublish)
	}
}

// unfinishedTooMany reports whether too many messages of the client are unanswered. It counts
// those of QoS 1 and 2 only for MQTT 3 clients: for others the Receive Maximum limits them.
// Locked.
func (c *publisher) unfinishedTooMany() bool {
	if c.flow.retaining >= maxRetaining {
		return true
	}
	in, config := c.flow.incoming, &c.node.config
	return in != nil && (in.bytes > config.MaxUnfinishedBytes || c.format.version != packet.V5 && in.unanswered() >= int(c.accepted.bounds.ReceiveMaximum))
}
