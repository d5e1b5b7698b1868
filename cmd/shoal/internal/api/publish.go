package api

import (
	"fmt"
	"net/http"

	"github.com/shoalmq/shoal/broker/topic"
)

// Publish is a message. It has either payload or payload_base64, or neither for an empty payload.
type Publish struct {
	// Topic is the Topic Name.
	Topic string `json:"topic"`
	// Payload is the payload as text.
	Payload string `json:"payload,omitempty"`
	// PayloadBase64 is the payload as base64.
	PayloadBase64 []byte `json:"payload_base64,omitempty"`
	// QoS is 1 if it is missing, so that the answer means that the message is stored.
	QoS    *uint8 `json:"qos,omitempty" jsonschema:"enum=0,enum=1,enum=2,default=1"`
	Retain bool   `json:"retain,omitempty"`
}

// Message is a message to publish.
type Message struct {
	Topic   string
	Payload []byte
	QoS     uint8
	Retain  bool
}

// Published is the answer to a request to publish.
type Published struct {
	Topic string `json:"topic"`
	// Bytes is the size of the payload.
	Bytes  int   `json:"bytes"`
	QoS    uint8 `json:"qos"`
	Retain bool  `json:"retain"`
}

// publish answers when the cluster has acknowledged the message. The access rules of clients do
// not apply: whoever has the role may publish to any topic, and the log says who did.
func publish(r *request, p Publish) (Published, error) {
	m, err := p.message()
	if err != nil {
		return Published{}, &Refusal{http.StatusBadRequest, err.Error()}
	}
	err = r.backend.Messages.Publish(r.Context(), m)
	r.logChange(err, "topic", m.Topic, "bytes", len(m.Payload), "qos", m.QoS, "retain", m.Retain)
	return Published{m.Topic, len(m.Payload), m.QoS, m.Retain}, err
}

func (p *Publish) message() (Message, error) {
	m := Message{Topic: p.Topic, Payload: p.PayloadBase64, QoS: 1, Retain: p.Retain}
	if p.QoS != nil {
		m.QoS = *p.QoS
	}
	if p.Payload != "" {
		m.Payload = []byte(p.Payload)
	}
	if err := topic.ValidateName(p.Topic); err != nil {
		return m, fmt.Errorf("topic %q: %w", p.Topic, err)
	}
	if m.QoS > 2 {
		return m, fmt.Errorf("qos %d: want 0, 1 or 2", m.QoS)
	}
	if p.Payload != "" && len(p.PayloadBase64) > 0 {
		return m, fmt.Errorf("payload and payload_base64 exclude each other")
	}
	return m, nil
}
