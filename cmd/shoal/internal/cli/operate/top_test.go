package operate

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TestTopWithoutMajority: the page appears at once while nobody can list the sessions.
func TestTopWithoutMajority(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/v1/cluster":
			_, _ = w.Write([]byte(`{"members": [{"node": "a", "state": "up"}, {"node": "b", "state": "down"}], "shards": [{"shard": "shard-1"}]}`))
		case "/api/v1/load":
			_, _ = w.Write([]byte(`{"items": []}`))
		default:
			http.Error(w, "ask the leader of shard-1: no answer in time", http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	out, err := shoal(t.Context(), nil, "top", "--http-addr", s.URL, "--interval", "100ms")
	if err != nil || !strings.Contains(out, "DOWN") || !strings.Contains(out, "1 shard without a leader") {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestTopWithoutTerminal: one page, with rates between two looks, and the longest queues first.
func TestTopWithoutTerminal(t *testing.T) {
	t.Parallel()
	var looks atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any
		switch r.URL.Path {
		case "/api/v1/cluster":
			n := float64(looks.Add(1))
			answer = report.Overview{Members: []report.Member{
				{Node: "a", State: "up", Ready: true, Figures: map[string]float64{"clients/connected": 1234, "publish/messages/received": 1e9 * n}},
				{Node: "b", State: "down"},
			}, Shards: []report.Shard{{Shard: "shard-1", Leader: "a", Queued: 70}}}
		case "/api/v1/load":
			answer = report.Page[types.Load]{Items: []types.Load{{
				Node: "a", MemoryBytes: 512 << 20, MemoryLimit: 1 << 30, Clients: []types.Heavy{{Client: "slow reader", Bytes: 3 << 20}},
			}}}
		case "/api/v1/sessions":
			page := report.Page[report.Session]{Next: "1:c"}
			for _, x := range []struct {
				client string
				queued uint64
			}{{"short", 20}, {"long", 50}} {
				page.Items = append(page.Items, report.Session{Client: x.client, Queued: x.queued, Durable: true})
			}
			if r.URL.Query().Get("cursor") != "" {
				page = report.Page[report.Session]{Items: []report.Session{{Client: "longest", Queued: 60, Durable: true}}}
			}
			answer = page
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	defer s.Close()
	out, err := shoal(t.Context(), nil, "top", "--http-addr", s.URL, "--interval", "100ms")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1 of 2 nodes ready", "70 messages queued", "a     ready", "512M 50%", "1.2k", "b     DOWN", "slow reader"} {
		if !strings.Contains(out, want) {
			t.Errorf("it lacks %q\n%s", want, out)
		}
	}
	if a, b, c := strings.Index(out, "longest "), strings.Index(out, "long "), strings.Index(out, "short "); a < 0 || a > b || b > c {
		t.Errorf("the queues are not in order\n%s", out)
	}
	for line := range strings.Lines(out) {
		if len([]rune(line)) > 81 {
			t.Errorf("more than 80 columns: %s", line)
		}
	}
}
