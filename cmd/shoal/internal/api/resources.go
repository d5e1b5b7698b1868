package api

import (
	"fmt"
	"net/http"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/diagnose/explain"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// NodeListener is a listener, and the node that has it.
type NodeListener struct {
	Node string `json:"node"`
	report.Listener
}

func nodes(r *request) (report.Page[report.Member], error) {
	return report.Page[report.Member]{Items: r.backend.Reports.Overview(r.Context()).Members}, nil
}

func shards(r *request) (report.Page[report.Shard], error) {
	return report.Page[report.Shard]{Items: r.backend.Reports.Overview(r.Context()).Shards}, nil
}

// listeners lists the listeners of all nodes that answer.
func listeners(r *request) (report.Page[NodeListener], error) {
	list := []NodeListener{}
	for _, m := range r.backend.Reports.Overview(r.Context()).Members {
		for _, l := range m.Listeners {
			list = append(list, NodeListener{m.Node, l})
		}
	}
	return report.Page[NodeListener]{Items: list}, nil
}

// Configuration is the effective configuration of a node. Secrets are in files, of which it has only the names.
type Configuration struct {
	Node string `json:"node"`
	// Settings are the values by key. Sections are in YAML.
	Settings map[string]string `json:"settings"`
}

func configuration(r *request) (Configuration, error) {
	return r.backend.Nodes.Configuration(r.Context(), r.query.Node)
}

func clients(r *request) (report.Page[report.Session], error) {
	q := r.query
	q.Connected = true
	return r.backend.Sessions.Sessions(r.Context(), q)
}

func sessions(r *request) (report.Page[report.Session], error) {
	return r.backend.Sessions.Sessions(r.Context(), r.query)
}

func session(r *request) (*report.SessionDetails, error) {
	client := r.query.Client
	if client == "" {
		return nil, &Refusal{http.StatusBadRequest, "a parameter is missing: want client"}
	}
	s, err := r.backend.Sessions.Session(r.Context(), client)
	if err == nil && s == nil {
		err = &Refusal{http.StatusNotFound, fmt.Sprintf("client %q has no session", client)}
	}
	return s, err
}

func explanation(r *request) (*explain.Explanation, error) {
	if r.query.Client == "" && r.query.Topic == "" {
		return nil, &Refusal{http.StatusBadRequest, "a parameter is missing: want client, topic or both"}
	}
	return r.backend.Diagnostics.Explain(r.Context(), r.query)
}

func subscriptions(r *request) (report.Page[report.Subscription], error) {
	return r.backend.Sessions.Subscriptions(r.Context(), r.query)
}

// RetainedMessage is a retained message with its payload.
type RetainedMessage struct {
	report.Register
	// Publisher is the client that has published it. It is missing if the message was published over HTTP.
	Publisher string `json:"publisher,omitempty"`
	// Payload is the payload, if it is text.
	Payload string `json:"payload,omitempty"`
	// PayloadBase64 is the payload, if it is not text.
	PayloadBase64 []byte `json:"payload_base64,omitempty"`
	// Sparkplug is the payload as JSON, if it is Sparkplug B.
	Sparkplug string `json:"sparkplug,omitempty"`
	// Readings is present if the request asks for it.
	Readings payload.Summary `json:"readings,omitzero"`
	// Properties: without the Message Expiry Interval, which is in expires_seconds.
	Properties topics.Properties `json:"properties,omitzero"`
}

func retainedMessage(r *request) (*RetainedMessage, error) {
	topic := r.query.Topic
	if topic == "" {
		return nil, &Refusal{http.StatusBadRequest, "a parameter is missing: want topic"}
	}
	m, err := r.backend.Messages.RetainedMessage(r.Context(), topic)
	if err == nil && m == nil {
		err = &Refusal{http.StatusNotFound, fmt.Sprintf("topic %q has no retained message", topic)}
	} else if err == nil {
		r.logRead(nil, "topic", access.Logged(topic))
		if decodeRetained(topic, m); r.query.withReadings {
			m.Readings = new(payload.Reader).Summarize(topic, append([]byte(m.Payload), m.PayloadBase64...), nil, payload.MaxSummary)
		}
	}
	return m, err
}

func retained(r *request) (report.Page[report.Register], error) {
	return r.backend.Messages.Retained(r.Context(), r.query)
}
