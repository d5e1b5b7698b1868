package api

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/broker/event"
)

// TestTrace: each event is sent when it happens, and a trace does not keep the server from closing.
func TestTrace(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	ended := make(chan struct{})
	s.attachFake(fakeNode{Trace: func(ctx context.Context, f event.Filter, limit time.Duration, pass func([]event.Event) error) error {
		defer close(ended)
		want := event.Filter{Client: "a", Topic: "b/#", Address: netip.MustParsePrefix("10.1.2.3/32")}
		if f != want || limit != 5*time.Second {
			t.Errorf("traces %+v for %s", f, limit)
		}
		if err := pass([]event.Event{{Kind: event.Watching, Node: "n"}, {Kind: event.Connect, Node: "n"}}); err != nil {
			t.Error(err)
		}
		<-ctx.Done()
		return nil
	}})
	resp, err := http.Get(start(t, s) + "/api/v1/trace?client=a&topic=b/%23&address=10.1.2.3&for=5s")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	in := bufio.NewReader(resp.Body)
	for _, kind := range []string{"watching", "connect"} {
		want := `{"time":"0001-01-01T00:00:00Z","node":"n","kind":"` + kind + "\"}\n"
		if line, err := in.ReadString('\n'); err != nil || line != want {
			t.Errorf("got %q, %v, want %q", line, err, want)
		}
	}
	if err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	<-ended
}

// TestTraceEndsWithItsToken: a trace ends, with the reason, when its token is revoked or loses its role.
func TestTraceEndsWithItsToken(t *testing.T) {
	for reason, later := range map[string][]Token{"wrong token": {}, "ann has the role view": {{Name: "ann", Role: View, secret: "secret"}}} {
		var revoked atomic.Bool
		s := New(Config{Log: slog.New(slog.DiscardHandler), Tokens: func() []Token {
			if revoked.Load() {
				return later
			}
			return []Token{{Name: "ann", Role: Admin, secret: "secret"}}
		}})
		s.attachFake(fakeNode{Trace: func(_ context.Context, _ event.Filter, _ time.Duration, pass func([]event.Event) error) error {
			if err := pass([]event.Event{{Kind: event.Watching}}); err != nil {
				t.Errorf("with a good token: %v", err)
			}
			revoked.Store(true)
			err := pass([]event.Event{{Kind: event.Connect}})
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("the trace ends with %v, want %s", err, reason)
			}
			return err
		}})
		r, _ := http.NewRequest(http.MethodGet, start(t, s)+"/api/v1/trace?client=a", nil)
		r.Header.Set("Authorization", "Bearer secret")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if body, _ := io.ReadAll(resp.Body); strings.Count(string(body), "\n") != 1 {
			t.Errorf("%s: %s", resp.Status, body)
		}
		resp.Body.Close()
	}
}
