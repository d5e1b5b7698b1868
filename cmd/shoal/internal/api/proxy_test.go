package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/test/logtest"
)

// TestForwardedRequests: without tokens, only AllowProxied lets a forwarded request in. With a token, the console works
// through a proxy that replaces Host. The log names the client of a trusted proxy.
func TestForwardedRequests(t *testing.T) {
	const client = "192.0.2.1"
	proxies := access.Proxies{netip.MustParsePrefix("127.0.0.1/32")}
	tokens := func() []Token { return []Token{{Name: "ann", Role: Admin, secret: "secret"}} }
	for name, c := range map[string]struct {
		config Config
		header []string
		status int
		remote string
	}{
		"X-Forwarded-For":     {Config{}, []string{"X-Forwarded-For", client}, 403, "127.0.0.1"},
		"Forwarded":           {Config{}, []string{"Forwarded", "for=" + client}, 403, "127.0.0.1"},
		"X-Real-IP":           {Config{}, []string{"X-Real-IP", client}, 403, "127.0.0.1"},
		"a trusted proxy":     {Config{Proxies: proxies}, []string{"X-Forwarded-For", client}, 403, client},
		"that names loopback": {Config{Proxies: proxies}, []string{"X-Forwarded-For", "127.0.0.1"}, 403, "127.0.0.1"},
		"allowed":             {Config{Proxies: proxies, AllowProxied: true}, []string{"X-Forwarded-For", client}, 200, client},
		"DNS rebinding":       {Config{AllowProxied: true}, []string{"X-Forwarded-For", client, "Host", elsewhere}, 403, "127.0.0.1"},
		"a foreign page":      {Config{AllowProxied: true}, []string{"Authorization", "Bearer x", "Origin", "http://evil.example"}, 403, "127.0.0.1"},
		"the console":         {Config{Tokens: tokens}, []string{"X-Forwarded-For", client, "Authorization", "Bearer secret", "Origin", "http://proxy.example"}, 200, "127.0.0.1"},
	} {
		var log logtest.Buffer
		c.config.Log = slog.New(slog.NewTextHandler(&log, nil))
		s := New(c.config)
		s.attachFake(fakeNode{Operate: func(context.Context, string, string, bool) (string, error) { return "", nil }})
		status, body := do(t, http.MethodPost, start(t, s)+"/api/v1/cluster/drain", `{"node":"b"}`, c.header...)
		if status != c.status || !strings.Contains(log.String(), "remote="+c.remote+":") {
			t.Errorf("%s: %d %s, want %d from %s; the log has %s", name, status, body, c.status, c.remote, log.String())
		}
	}
}

// deadlineRecorder is a ResponseRecorder that accepts deadlines.
type deadlineRecorder struct{ *httptest.ResponseRecorder }

func (deadlineRecorder) SetWriteDeadline(time.Time) error { return nil }

// TestSilentTraceIsKeptAlive: a proxy sees a byte at least once a minute, and the lines stay JSON.
func TestSilentTraceIsKeptAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := deadlineRecorder{httptest.NewRecorder()}
		out := startEventWriter(w)
		time.Sleep(90 * time.Second)
		if err := out.write([]event.Event{{Kind: event.Connect}}); err != nil {
			t.Fatal(err)
		}
		out.close()
		time.Sleep(time.Hour)
		if got := w.Body.String(); !strings.HasPrefix(got, `  {"time"`) || !strings.HasSuffix(got, "}\n") {
			t.Errorf("got %q", got)
		}
	})
}
