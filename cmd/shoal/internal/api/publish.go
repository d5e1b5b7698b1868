package api

import (
	"fmt"
	"net/http"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// Message is a message to publish.
type Message struct {
	Topic   string
	Payload []byte
	QoS     uint8
	Retain  bool
}

// publish answers when the cluster has acknowledged the message. The access rules of clients do
// not apply: whoever has the role may publish to any topic, and the log says who did.
func publish(r *request, p types.Publish) (types.Published, error) {
	m, err := messageOf(&p)
	if err != nil {
		return types.Published{}, &Refusal{http.StatusBadRequest, err.Error()}
	}
	err = r.backend.Messages.Publish(r.Context(), m)
	r.logChange(err, "topic", m.Topic, "bytes", len(m.Payload), "qos", m.QoS, "retain", m.Retain)
	return types.Published{Topic: m.Topic, Bytes: len(m.Payload), QoS: m.QoS, Retain: m.Retain}, err
}

// messageOf checks a request to publish.
func messageOf(p *types.Publish) (Message, error) {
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
