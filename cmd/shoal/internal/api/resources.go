package api

import (
	"fmt"
	"net/http"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/message/payload"
)

// NodeListener is a listener, and the node that has it.
type NodeListener struct {
	Node string `json:"node"`
	report.Listener
}

func nodes(r *request) (report.Page[report.Member], error) {
	return report.Page[report.Member]{Items: r.backend.Cluster.Overview(r.Context()).Members}, nil
}

func shards(r *request) (report.Page[report.Shard], error) {
	return report.Page[report.Shard]{Items: r.backend.Cluster.Overview(r.Context()).Shards}, nil
}

// listeners lists the listeners of all nodes that answer.
func listeners(r *request) (report.Page[NodeListener], error) {
	list := []NodeListener{}
	for _, m := range r.backend.Cluster.Overview(r.Context()).Members {
		for _, l := range m.Listeners {
			list = append(list, NodeListener{Node: m.Node, Listener: l})
		}
	}
	return report.Page[NodeListener]{Items: list}, nil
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

func subscriptions(r *request) (report.Page[report.Subscription], error) {
	return r.backend.Sessions.Subscriptions(r.Context(), r.query)
}

func retainedMessage(r *request) (*types.RetainedMessage, error) {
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
