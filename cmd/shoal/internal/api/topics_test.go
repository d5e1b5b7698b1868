package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/topics"
)

// noTopics is a cluster in which nothing is published.
type noTopics struct{}

func (noTopics) List(context.Context, topics.Query) (topics.List, error) { return topics.List{}, nil }

func (noTopics) Messages(context.Context, string, string, time.Time) (topics.Messages, error) {
	return topics.Messages{}, nil
}

// TestReadingATopicIsLogged: the first request of each user for each topic is logged, also if it has a cursor.
func TestReadingATopicIsLogged(t *testing.T) {
	var lines strings.Builder
	g := &guard{log: slog.New(slog.NewTextHandler(&lines, nil))}
	for _, tc := range []struct {
		by, topic, cursor string
		logged            bool
	}{
		{"ann", "a", "n=0", true},
		{"ann", "a", "n=1", false},
		{"ann", "b", "n=1", true},
		{"bob", "a", "n=1", true},
		{"ann", "a", "", true},
	} {
		lines.Reset()
		_, err := topicMessages(&request{
			Request: httptest.NewRequest(http.MethodGet, "/api/v1/topic/messages", nil), token: Token{Name: tc.by, Role: Operate},
			backend: &Backend{Topics: noTopics{}}, query: Query{Topic: tc.topic, Cursor: tc.cursor}, guard: g,
		})
		if err != nil || tc.logged != (lines.Len() > 0) {
			t.Errorf("%+v: %v, and the log has %q", tc, err, lines.String())
		}
	}
}
