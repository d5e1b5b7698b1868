package pubsub

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/cmd/shoal/internal/cli/clitest"
)

// TestBench runs each kind briefly: every message is sent, and counted once.
func TestBench(t *testing.T) {
	for _, tc := range []struct {
		args            string
		sent, delivered int64
	}{
		{"connect -n 20 -r 200", 0, 0},
		{"pub -n 3 -r 200 --time 0.5s", 100, 0},
		{"sub -n 3 -r 200 --time 0.5s", 100, 100},
		{"sub -n 3 -r 200 --time 0.5s -q 2 -V 311", 100, 100},
		{"fanout -n 5 -r 100 --time 0.5s --size 1000", 50, 250},
		{"durable -n 2 -r 200 --time 0.5s", 100, 100},
	} {
		t.Run(tc.args, func(t *testing.T) {
			t.Parallel()
			port, _ := startBroker(t)
			run := func(more ...string) string {
				t.Helper()
				out, err := shoal(clitest.Context(t), nil, slices.Concat([]string{"bench"}, strings.Fields(tc.args), []string{"-p", port}, more)...)
				if err != nil {
					t.Errorf("%v\n%s", err, out)
				}
				return out
			}
			var r result
			if out := run("-o", "json"); json.Unmarshal([]byte(out), &r) != nil {
				t.Fatalf("no JSON: %s", out)
			}
			if r.Sent != tc.sent || r.Delivered != tc.delivered || r.Lost+r.Doubled+r.Unsent+r.Reconnects != 0 || r.Problems != 0 {
				t.Errorf("%+v", r)
			}
			if latency := r.DeliveredMS; tc.delivered > 0 && (latency == nil || latency.P50 <= 0 || latency.P50 > latency.Max) {
				t.Errorf("latency %+v", latency)
			}
			if out := run(); !strings.Contains(out, "p99.9") {
				t.Error(out)
			}
		})
	}
}

// TestBenchCountsFromWhenMessagesAreDue: if the way to the broker is interrupted for half a second,
// all messages of that time are late, not only one.
func TestBenchCountsFromWhenMessagesAreDue(t *testing.T) {
	t.Parallel()
	port, _ := startBroker(t)
	way := newCable(t, port)
	way.left.Store(2000) // CONNECT and several messages
	out, err := shoal(clitest.Context(t), nil, strings.Fields("bench pub -n 1 -r 500 --time 1.5s -o json -p "+way.port)...)
	var r result
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err != nil || r.Reconnects != 1 || r.Sent != 750 || r.Acknowledged != 750 || r.AcknowledgedMS.P90 < 100 {
		t.Errorf("%v\n%s", err, out)
	}
}
