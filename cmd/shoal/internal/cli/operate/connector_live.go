package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// awaitMessage fills s with a message that is published to the filter in s.Topic, or else to the topics of d.
func (a *apiClient) awaitMessage(ctx context.Context, d *connector.Definition, wait time.Duration, s *types.ConnectorSample) error {
	filters, excluded := d.Topics, d.Excluded
	if s.Topic != "" {
		filters, excluded = []string{s.Topic}, nil
	}
	fmt.Fprintf(a.cmd.ErrOrStderr(), "waiting for a message on %s\n", oneLine(strings.Join(filters, ", ")))
	name := ""
	for end := time.Now().Add(wait); ; task.Pause(ctx, a.pollInterval) {
		var err error
		if name == "" {
			name, err = a.findActiveTopic(ctx, filters, excluded)
		}
		var page topics.Messages
		if name != "" {
			err = a.call(ctx, "read messages", http.MethodGet, "/api/v1/topic/messages?"+url.Values{"topic": {name}}.Encode(), nil, &page)
		}
		if err != nil {
			return err
		}
		// Of a large message, the nodes keep only the beginning until somebody asks for its topic.
		for _, m := range slices.Backward(page.Items) {
			if !m.Truncated {
				s.Topic, s.PayloadBase64, s.Client, s.QoS, s.Retain, s.Properties = name, m.Payload, m.Publisher, m.QoS, m.Retain, m.Properties
				s.User = a.userOf(ctx, m.Publisher)
				return nil
			}
		}
		switch {
		case time.Now().Before(end):
		case name != "":
			return fmt.Errorf("only the beginning of a message on %s was kept: name that topic with --topic, or give a sample with --file", quoteName(name))
		default:
			return fmt.Errorf("no message came within %v: wait longer with --timeout, or give a sample with --message or --file", wait)
		}
	}
}

// findActiveTopic returns a topic that has had a message since topics are watched, "" if there is none.
func (a *apiClient) findActiveTopic(ctx context.Context, filters, excluded []string) (string, error) {
	for _, filter := range filters {
		var list topics.List
		query := url.Values{"filter": {filter}, "sort": {"messages"}, "limit": {"1000"}}
		if err := a.call(ctx, "list topics", http.MethodGet, "/api/v1/topics?"+query.Encode(), nil, &list); err != nil {
			return "", err
		}
		for _, row := range list.Items {
			if row.Messages > 0 && !slices.ContainsFunc(excluded, func(f string) bool { return topic.MatchOne(f, row.Name) }) {
				return row.Name, nil
			}
		}
	}
	return "", nil
}

// userOf returns the user of a client, "" if it has none or that is unknown.
func (a *apiClient) userOf(ctx context.Context, client string) string {
	var page report.Page[struct{ User string }]
	if client == "" || a.call(ctx, "list devices", http.MethodGet, "/api/v1/devices?"+url.Values{"client": {client}}.Encode(), nil, &page) != nil || len(page.Items) == 0 {
		return ""
	}
	return page.Items[0].User
}
