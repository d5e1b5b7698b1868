package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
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
		return nil, &Refusal{http.StatusBadRequest, "topic: " + err.Error()}
	case s.QoS > 2:
		return nil, &Refusal{http.StatusBadRequest, "qos: want 0, 1 or 2"}
	case s.Payload != "" && len(s.PayloadBase64) > 0:
		return nil, &Refusal{http.StatusBadRequest, "body: want either payload or payload_base64"}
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

func testConnector(r *request, s ConnectorSample) (connector.Tested, error) {
	tested, err := withTools(r, s.Name, func(c connector.Tools) (connector.Tested, error) {
		m, err := s.Message()
		isDraft := s.YAML != "" || len(s.Files) > 0
		if isDraft {
			err = cmp.Or(r.token.checkRole(Admin), err)
		}
		if err != nil {
			return connector.Tested{}, err
		}
		if t, ok := sparkplug.ParseTopic(m.Topic); ok && m.Birth == nil {
			m.Birth = findBirths(r, t)(m.Received)
		}
		if isDraft {
			return c.Preview(r.Context(), connector.Draft{Name: s.Name, YAML: s.YAML, Files: s.Files}, m)
		}
		return c.Test(r.Context(), s.Name, m)
	})
	r.logChange(err, "connector", s.Name)
	return tested, err
}
