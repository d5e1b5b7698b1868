package types

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/sparkplug"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// ConnectorSample is the body of a request to test a connector: a message that is not published.
type ConnectorSample struct {
	// Name is the connector.
	Name    string `json:"name"`
	Topic   string `json:"topic"`
	Payload string `json:"payload,omitempty"`
	// PayloadBase64: instead of payload.
	PayloadBase64 []byte            `json:"payload_base64,omitempty"`
	Client        string            `json:"client,omitempty"`
	User          string            `json:"user,omitempty"`
	QoS           uint8             `json:"qos,omitempty"`
	Retain        bool              `json:"retain,omitempty"`
	Properties    topics.Properties `json:"properties,omitzero"`
	// Birth is the Sparkplug birth that names the aliases; the one that the cluster knows if missing.
	Birth []byte `json:"birth_base64,omitempty"`
	// YAML: with files, a definition to test as in ConnectorDraft. Both need the role admin.
	YAML  string            `json:"yaml,omitempty"`
	Files map[string]string `json:"files,omitempty"`
}

// Message checks the sample, and returns it as a message that arrives now.
func (s *ConnectorSample) Message() (*target.Message, error) {
	switch err := topic.ValidateName(s.Topic); {
	case err != nil:
		return nil, fmt.Errorf("topic: %w", err)
	case s.QoS > 2:
		return nil, errors.New("qos: want 0, 1 or 2")
	case s.Payload != "" && len(s.PayloadBase64) > 0:
		return nil, errors.New("body: want either payload or payload_base64")
	}
	p := &s.Properties
	m := &target.Message{
		Topic: s.Topic, Payload: []byte(cmp.Or(s.Payload, string(s.PayloadBase64))), QoS: s.QoS, Retain: s.Retain, Client: s.Client, User: s.User,
		Received: time.Now(), ContentType: p.ContentType, ResponseTopic: p.ResponseTopic, CorrelationData: p.CorrelationData,
	}
	for _, u := range p.User {
		m.UserProperties = append(m.UserProperties, target.Property(u))
	}
	if s.Birth != nil {
		m.Birth = sparkplug.ParseBirth(s.Birth)
	}
	return m, nil
}

// ConnectorName is the body of a request to pause or resume a connector.
type ConnectorName struct {
	Name string `json:"name"`
}

// ConnectorRemoval is the body of a request to remove a connector.
type ConnectorRemoval struct {
	Name string `json:"name"`
	// Force: delete its messages, too.
	Force bool `json:"force,omitempty"`
}
