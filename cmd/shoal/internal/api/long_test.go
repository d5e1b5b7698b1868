package api

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// TestLongestTopic: a client may retain a message with a topic of 65,535 bytes. A list whose page ends there can go on, and
// operators can see and delete the message.
func TestLongestTopic(t *testing.T) {
	t.Parallel()
	at := start(t, New(Config{Log: slog.New(slog.DiscardHandler)}))
	topic := "a" + strings.Repeat("é", 65534/2)
	for _, parameter := range []string{"cursor", "filter"} {
		code, body := do(t, http.MethodGet, at+"/api/v1/retained?"+url.Values{parameter: {topic}}.Encode(), "")
		if code != http.StatusServiceUnavailable { // the node has not started
			t.Errorf("%s: %d %s", parameter, code, body)
		}
	}
}
