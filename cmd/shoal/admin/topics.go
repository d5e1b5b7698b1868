package admin

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// Topics shows the topics of the cluster and their messages.
type Topics interface {
	List(context.Context, topics.Query) (topics.List, error)
	Messages(ctx context.Context, topic, cursor string) (topics.Messages, error)
}

var errNoTopics = &Refusal{http.StatusNotFound, "this server does not watch topics"}

// listTopics has the beginnings of payloads only for a role that may read payloads.
func listTopics(r *request) (topics.List, error) {
	q := &r.query
	if r.backend.Topics == nil {
		return topics.List{}, errNoTopics
	}
	l, err := r.backend.Topics.List(r.Context(), topics.Query{
		Branch: q.Branch, Filter: q.Filter, Search: q.Search, Sort: q.Sort, Limit: q.Limit, Previews: r.token.Role.includes(Read),
	})
	if q.withReadings {
		for i, row := range l.Items {
			l.Items[i].Readings = summarizePreview(row.Preview)
		}
	}
	return l, err
}

// topicMessages logs the first request of a series, as a trace is logged. A cursor does not prove that there
// was an earlier request, because anybody can write one.
func topicMessages(r *request) (topics.Messages, error) {
	q := &r.query
	if q.Topic == "" {
		return topics.Messages{}, &Refusal{http.StatusBadRequest, "a parameter is missing: want topic"}
	}
	if r.backend.Topics == nil {
		return topics.Messages{}, errNoTopics
	}
	m, err := r.backend.Topics.Messages(r.Context(), q.Topic, q.Cursor)
	if errors.Is(err, topics.ErrCursor) {
		return m, &Refusal{http.StatusBadRequest, err.Error()}
	}
	if continues := r.guard.readers.note(r.token.Name, q.Topic, time.Now()); !continues || q.Cursor == "" {
		r.logChange(err, "topic", q.Topic)
	}
	if birthAt := decodeSparkplug(r, q.Topic, m.Items); q.withReadings {
		summarize(q.Topic, m.Items, birthAt)
	}
	return m, err
}

const (
	// seriesPause is how long a series of requests for a topic's messages may pause.
	seriesPause = 5 * time.Minute
	// maxSeries is how many series are remembered. Those that are forgotten are logged again.
	maxSeries = 1024
)

// topicReaders remembers who has read which topic lately. Safe for concurrent use.
type topicReaders struct {
	mu   sync.Mutex
	last map[[sha256.Size]byte]time.Time // by a hash, because topics can be long
}

// note records a request, and reports whether it continues a series.
func (t *topicReaders) note(by, topic string, now time.Time) bool {
	key := sha256.Sum256([]byte(by + "\x00" + topic))
	t.mu.Lock()
	defer t.mu.Unlock()
	last, known := t.last[key]
	if t.last == nil || !known && len(t.last) >= maxSeries {
		t.last = map[[sha256.Size]byte]time.Time{}
	}
	t.last[key] = now
	return known && now.Sub(last) < seriesPause
}
