package api

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestObserve: operators read how long things take, and change what nodes log.
func TestObserve(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	s := New(Config{Log: slog.New(slog.NewTextHandler(&log, nil))})
	url := start(t, s)
	var asked []any
	s.attachFake(fakeNode{
		Report: func(context.Context, *peerquery.Report, peerquery.Params) (any, error) {
			return []types.Latency{{Node: "a", Of: "disk", Count: 3, Seconds: .5, Buckets: []types.Bucket{{UpTo: .1, Count: 2}}}}, nil
		},
		SetLogLevel: func(_ context.Context, node string, level slog.Level) ([]string, error) {
			asked = append(asked, node, level)
			return []string{"a", "b"}, nil
		},
	})
	if code, body := do(t, "GET", url+"/api/v1/latencies", ""); code != 200 || !strings.Contains(body, `"up_to": 0.1`) {
		t.Errorf("%d %s", code, body)
	}
	for body, want := range map[string]string{
		`{"level": "debug", "node": "b"}`: `"b"`, `{"level": "loud"}`: `want debug, info, warn, error`, `{"level": "INFO+3"}`: `want debug, info, warn, error`,
	} {
		if _, answer := do(t, "POST", url+"/api/v1/log-level", body); !strings.Contains(answer, want) {
			t.Errorf("%s: %s", body, answer)
		}
	}
	if len(asked) != 2 || asked[0] != "b" || asked[1] != slog.LevelDebug {
		t.Errorf("asked for %v", asked)
	}
	if !strings.Contains(log.String(), "log-level=debug member=b") {
		t.Errorf("the log says\n%s", &log)
	}
}
