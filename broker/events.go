package broker

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Recent returns what is remembered of clients and messages: see event.Recorder.Recent.
func (b *Broker) Recent(f event.Filter) []event.Event { return b.config.Events.Recent(f) }

// Events returns the recorder of the node, which may be nil.
func (b *Broker) Events() *event.Recorder { return b.config.Events }

// hasEventWatchers reports whether somebody watches live events, such as a trace.
func (b *Broker) hasEventWatchers() bool { return b.config.Events.Watched() }

// isPublishWatched is hasEventWatchers for the events of one publish. A trace of something else then slows no publisher.
func (c *conn) isPublishWatched(name string) bool {
	return c.broker.config.Events.WatchesPublish(c.accepted.clientID, name)
}

// newEvent returns an event about the client and a message, or a Topic Filter.
func (c *conn) newEvent(kind event.Kind, publisher, topic string, qos uint8) event.Event {
	return event.Event{Kind: kind, Client: c.accepted.clientID, Address: event.AddressOf(c.remotePeer().Remote), Publisher: publisher, Topic: topic, QoS: qos}
}

// recordClientEvent records an event of a client's connection. identity is nil for an anonymous
// client.
func (b *Broker) recordClientEvent(e event.Event, identity *access.Identity, from *access.Peer) {
	e.Address = event.AddressOf(from.Remote)
	if identity != nil {
		e.User = identity.Username
	}
	b.config.Events.Note(e)
}

// recordOwnEvent records something that the client did, with its name, user and address. The caller
// must not hold the lock.
func (c *conn) recordOwnEvent(e event.Event) {
	c.io.Lock()
	identity := c.identity
	c.unlock()
	e.Client = c.accepted.clientID
	c.broker.recordClientEvent(e, identity, c.remotePeer())
}

// recordPublish records what became of a PUBLISH. code is that of a refusal.
func (c *conn) recordPublish(kind event.Kind, p *packet.Publish, name string, code packet.Code, reason string) {
	e := event.Event{Kind: kind, Topic: name, QoS: uint8(p.QoS), Retain: p.Retain, Expires: p.HasExpiry, Code: uint8(code), Reason: reason}
	if p.QoS > 0 {
		e.PacketID = p.PacketID
	}
	c.recordOwnEvent(e)
}

// rememberPublish remembers the topic of an accepted message. It skips one that repeats the topic
// of the previous message of the same read.
func (c *conn) rememberPublish(s *scratch, name string) {
	if name == s.remembered {
		return
	}
	s.remembered = name
	p, at := &s.publish, transport.At(c.io.Heard.Load())
	if s.isPending { // it has waited, for example for the client's own SUBSCRIBE
		at = time.Now()
	}
	c.broker.config.Events.NotePublished(event.Publication{Topic: name, Client: c.accepted.clientID, QoS: uint8(p.QoS), Retain: p.Retain, Expires: p.HasExpiry}, at)
}

// recordBadPublish records a PUBLISH that ends the connection with err, and returns err. body may be
// incomplete or malformed.
func (c *conn) recordBadPublish(h packet.Header, body []byte, err error) error {
	e := event.Event{Kind: event.Deny, QoS: h.Flags >> 1 & 3, Retain: h.Flags&1 != 0, Code: uint8(refusalCode(err)), Reason: err.Error()}
	if e.Code == uint8(packet.CodePacketTooLarge) {
		e.Reason = event.DeniedPacket
	}
	if len(body) >= 2 {
		if end := 2 + int(binary.BigEndian.Uint16(body)); end <= len(body) {
			e.Topic = c.accepted.namespace.Mount(string(body[2:end]))
		}
	}
	c.recordOwnEvent(e)
	c.reportDenial(e.Topic, e.Reason)
	return err
}

// refusalCode returns the Reason Code with which an error refuses a client.
func refusalCode(err error) packet.Code {
	if e := (*packet.Error)(nil); errors.As(err, &e) {
		return e.Code
	}
	return connackCode(err)
}

// recordSubscription records a subscription with the code of its SUBACK. Locked.
func (c *conn) recordSubscription(s *packet.Subscription, code packet.Code, replaces, readsHistory bool) {
	e := event.Event{Kind: event.Subscribe, Client: c.accepted.clientID, Topic: s.Filter, QoS: uint8(s.QoS)}
	switch {
	case code.Failed():
		e.Kind, e.Code, e.Reason = event.Deny, uint8(code), event.DeniedNoRoom
	case replaces:
		e.Reason = event.Resubscribed
	default:
		if !readsHistory && c.namesHistory(s.Filter) {
			e.Reason = event.NoSuchHistory
		}
		c.subscribedBy = uint32(c.broker.metrics.clock()/time.Second) + 1
	}
	if code.Failed() || c.broker.hasEventWatchers() {
		c.broker.recordClientEvent(e, c.identity, c.remotePeer())
	} else {
		c.broker.config.Events.Note(e)
	}
}

// denySubscription records that a subscription is refused, and returns code.
func (c *conn) denySubscription(s *packet.Subscription, code packet.Code, reason string) packet.Code {
	c.recordOwnEvent(event.Event{Kind: event.Deny, Topic: s.Filter, QoS: uint8(s.QoS), Code: uint8(code), Reason: reason})
	return code
}

// withAnswerEvent returns a done function that also records the answer to a message.
func (c *conn) withAnswerEvent(m *shoalpb.Message, id uint16, done func(error)) func(error) {
	e := c.newEvent(event.Answer, "", m.Topic, uint8(m.Qos))
	e.PacketID = id
	return func(err error) {
		if e.Reason = "stored for all subscribers"; err != nil {
			e.Reason = err.Error()
		}
		c.broker.config.Events.Note(e)
		done(err)
	}
}

// recordSent records that a message is in the output. id is its Packet Identifier. again: it may have
// been sent on an earlier connection.
func (c *conn) recordSent(m *shoalpb.Message, qos uint8, id uint16, again bool) {
	e := c.newEvent(event.Deliver, m.Publisher, m.Topic, qos)
	if e.PacketID = id; again {
		e.Reason = "sent again (DUP)"
	}
	c.broker.config.Events.Note(e)
}

// recordAck records an acknowledgement from the client. Locked.
func (c *conn) recordAck(p *delivery.Note) {
	m := p.Message
	if m == nil {
		m = &shoalpb.Message{}
	}
	e := c.newEvent(event.Ack, m.Publisher, m.Topic, 2)
	if p.Ack == packet.TypePuback { // the copy may have a lower QoS than the message
		e.QoS = 1
	}
	e.PacketID, e.Reason = p.ID, p.Ack.String()
	if p.Code.Failed() {
		e.Code = uint8(p.Code)
		e.Reason += ": " + p.Code.String()
	}
	c.broker.config.Events.Note(e)
}

// recordLoss records a loss for those who trace or explain it.
func (b *Broker) recordLoss(client string, m *shoalpb.Message, reason delivery.Reason) {
	if m == nil || lossTexts[reason] == "" {
		return
	}
	kind := event.Drop
	if reason == delivery.Expired {
		kind = event.Expire
	}
	b.config.Events.Note(event.Event{Kind: kind, Client: client, Publisher: m.Publisher, Topic: m.Topic, QoS: uint8(m.Qos), Reason: lossTexts[reason]})
}

// logThrottles limit the log lines that clients can cause, so that they cannot fill the log.
type logThrottles struct {
	retainRefused  admission.Throttle // retained messages that were refused
	connectRefused admission.Throttle // CONNECTs that were refused
	// closed limits the lines about connections that the server has closed, by Reason Code.
	closed [256]admission.Throttle
}

// logGate allows one log line in each interval. Safe for concurrent use.
type logGate struct{ next atomic.Int64 }

// allow reports whether a line may be logged now. now is by metrics.clock.
func (g *logGate) allow(now, every time.Duration) bool {
	next := g.next.Load()
	return int64(now) >= next && g.next.CompareAndSwap(next, int64(now+every))
}
