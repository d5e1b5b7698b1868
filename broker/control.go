package broker

import (
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// This file keeps control characters away from subscribers. One that closes its connection at such a character gets the
// message again on each new one, and never those behind it.

// findControl returns nil if a message may pass.
func (b *Broker) findControl(name string, properties []byte) *message.ControlError {
	if b.config.AllowControlCharacters {
		return nil
	}
	return message.FindControl(name, properties)
}

// controlCode returns a Reason Code that PUBACK, PUBREC, CONNACK and DISCONNECT may have.
func controlCode(e *message.ControlError) packet.Code {
	if e.Field == message.FieldTopic {
		return packet.CodeTopicNameInvalid
	}
	return packet.CodeImplementationSpecificError
}

// refuseControlInPublish returns the denial for the answer to a PUBLISH, and an error if no answer could tell the client.
func (c *conn) refuseControlInPublish(p *packet.Publish, name string, e *message.ControlError) (denial, error) {
	d := denial{c.recordDenial(p, name, controlCode(e), e.Error()), e.Error()}
	if c.format.version != packet.V5 || p.QoS == packet.QoS0 || c.broker.config.DisconnectDenied {
		return d, d.asError()
	}
	return d, nil
}

// refuseControlInConnect checks the Will, and the Client Identifier if it becomes part of a topic. It follows the
// authentication, because the operator is told.
func (c *conn) refuseControlInConnect(q *connectRequest) error {
	p, b := q.packet, c.broker
	refuse := func(code packet.Code, name string, e *message.ControlError) error {
		if observer := b.config.Clients; observer != nil {
			observer.Denied(p.ClientID, usernameOr(q.identity, ""), name, e.Error())
		}
		return &packet.Error{Code: code, Packet: packet.TypeConnect, Reason: e.Error()}
	}
	if e := b.findControl(p.ClientID, nil); e != nil && b.config.PublishesStatus {
		e.Field = "client identifier"
		return refuse(packet.CodeClientIdentifierNotValid, topic.OfStatus(p.ClientID), e)
	}
	if p.Will == nil {
		return nil
	}
	if e := b.findControl(p.Will.Topic, p.Will.Forward); e != nil {
		return refuse(controlCode(e), p.Will.Topic, &message.ControlError{Field: "will's " + e.Field, Character: e.Character})
	}
	return nil
}
