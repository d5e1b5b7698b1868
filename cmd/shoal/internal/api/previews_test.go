package api

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestRetainedPreviews: a preview is the beginning of a text. A large message is not read, and a topic whose shard fails
// is left out.
func TestRetainedPreviews(t *testing.T) {
	payloads := map[string]string{"short": "on", "long": strings.Repeat("€", 200), "large": strings.Repeat("x", maxPreviewedBytes+1)}
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{
		Retained: func(_ context.Context, q Query) (page report.Page[report.Register], err error) {
			if payload, ok := payloads[q.Filter]; ok {
				page.Items = []report.Register{{Topic: q.Filter, Bytes: uint64(len(payload))}}
			} else if q.Filter == "away" {
				err = errors.New("no leader")
			}
			return page, err
		},
		Message: func(_ context.Context, topic string) (*types.RetainedMessage, error) {
			return &types.RetainedMessage{Payload: payloads[topic]}, nil
		},
	})
	url := start(t, s) + "/api/v1/retained/previews"

	code, body := do(t, http.MethodPost, url, `{"topics": ["short", "away", "long", "large", "none"]}`)
	var got previewList
	want := [][2]string{{"short", "on"}, {"long", strings.Repeat("€", 170) + "…"}, {"large", ""}, {"none", ""}}
	isAsWanted := func(p retainedPreview, w [2]string) bool {
		return p.Topic == w[0] && p.Preview == w[1] && (p.Readings == nil) == (p.Preview == "")
	}
	if err := json.Unmarshal([]byte(body), &got); err != nil || code != http.StatusOK || !slices.EqualFunc(got.Items, want, isAsWanted) {
		t.Errorf("%d %s; want %v", code, body, want)
	}
	for _, list := range []string{`"a/#"`, `""`, strings.Repeat(`"a",`, maxPreviews) + `"a"`} {
		if code, body := do(t, http.MethodPost, url, `{"topics": [`+list+`]}`); code != http.StatusBadRequest {
			t.Errorf("%.20s: %d %s", list, code, body)
		}
	}
}
