package broker

import (
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Recent returns what is remembered of clients and messages: see event.Recorder.Recent.
func (b *Broker) Recent(f event.Filter) []event.Event { return b.config.Events.Recent(f) }

// hasEventWatchers reports whether somebody watches live events, such as a trace.
func (b *Broker) hasEventWatchers() bool { return b.config.Events.Watched() }

// newEvent returns an event about the client and a message, or a Topic Filter. Only live events have
// the address.
func (c *conn) newEvent(kind event.Kind, publisher, topic string, qos uint8) event.Event {
	return event.Event{Kind: kind, Client: c.accepted.clientID, Address: event.AddressOf(c.remotePeer().Remote), Publisher: publisher, Topic: topic, QoS: qos}
}

// recordClientEvent records an event of a client's connection. identity is nil for an anonymous
// client.
func (b *Broker) recordClientEvent(kind event.Kind, client string, identity *access.Identity, from *access.Peer, reason string) {
	e := event.Event{Kind: kind, Client: client, Address: event.AddressOf(from.Remote), Reason: reason}
	if identity != nil {
		e.User = identity.Username
	}
	b.config.Events.Note(e)
}

// recordTopicEvent records something that a client did to a Topic Name or Topic Filter.
func (b *Broker) recordTopicEvent(kind event.Kind, client, topic, reason string) {
	b.config.Events.Note(event.Event{Kind: kind, Client: client, Topic: topic, Reason: reason})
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
func (c *conn) recordAck(p *packet.Ack) {
	m := c.outgoing.session.Unacknowledged(p.PacketID)
	if m == nil {
		m = &shoalpb.Message{}
	}
	e := c.newEvent(event.Ack, m.Publisher, m.Topic, uint8(m.Qos))
	e.PacketID, e.Reason = p.PacketID, p.Type.String()
	if p.Code.Failed() {
		e.Reason += ": " + p.Code.String()
	}
	c.broker.config.Events.Note(e)
}

// recordLoss records a loss for those who trace or explain it.
func (b *Broker) recordLoss(client string, m *shoalpb.Message, reason dropReason) {
	if m == nil || lossTexts[reason] == "" {
		return
	}
	kind := event.Drop
	if reason == dropExpired {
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
