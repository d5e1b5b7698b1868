package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// Topics shows the topics of the cluster and their messages.
type Topics interface {
	List(context.Context, topics.Query) (topics.List, error)
	Messages(ctx context.Context, topic, cursor string, since time.Time) (topics.Messages, error)
}

// listTopics has the beginnings of payloads only for a role that may read payloads.
func listTopics(r *request) (topics.List, error) {
	q := &r.query
	l, err := r.backend.Topics.List(r.Context(), topics.Query{
		Branch: q.Branch, Filter: q.Filter, Search: q.Search, Sort: q.Sort, Limit: q.Limit, Previews: r.token.Role.includes(Read),
	})
	if slices.ContainsFunc(l.Items, func(row topics.Row) bool { return row.Preview != "" }) {
		r.logRead(err, "branch", access.Logged(q.Branch), "topic", access.Logged(q.Filter), "search", access.Logged(q.Search))
	}
	if q.withReadings {
		for i, row := range l.Items {
			l.Items[i].Readings = summarizePreview(row.Preview)
		}
	}
	return l, err
}

func topicMessages(r *request) (topics.Messages, error) {
	q := &r.query
	if q.Topic == "" {
		return topics.Messages{}, &Refusal{http.StatusBadRequest, "a parameter is missing: want topic"}
	}
	m, err := r.backend.Topics.Messages(r.Context(), q.Topic, q.Cursor, time.Time{})
	if errors.Is(err, topics.ErrCursor) {
		return m, &Refusal{http.StatusBadRequest, err.Error()}
	}
	r.logPagedRead(err, "topic", q.Topic)
	if birthAt := decodeSparkplug(r, q.Topic, m.Items); q.withReadings {
		summarize(q.Topic, m.Items, birthAt)
	}
	return m, err
}
