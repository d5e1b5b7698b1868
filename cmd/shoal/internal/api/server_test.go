package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/report"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/peerquery"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// start serves s on loopback and returns its base URL.
func start(t *testing.T, s *Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := errors.Join(s.Close(ctx), <-done); err != nil {
			t.Error(err)
		}
	})
	return "http://" + l.Addr().String()
}

func TestProbesOverALife(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	url := start(t, s)
	expect := func(when, path string, code int, body string) {
		t.Helper()
		if c, b := do(t, http.MethodGet, url+path, ""); c != code || b != body+"\n" {
			t.Errorf("%s: %s is %d %q, want %d %q", when, path, c, b, code, body)
		}
	}

	expect("opening", "/livez", 200, "ok")
	expect("opening", "/startupz", 503, "opening the data directory")
	expect("opening", "/readyz", 503, "opening the data directory")
	expect("opening", "/api/v1/status", 503, `{"title":"Service Unavailable","status":503,"detail":"opening the data directory"}`)

	ready, live := errors.New("no quorum:\nshard 3"), error(nil)
	s.attachFake(fakeNode{
		Ready:  func() error { return ready },
		Live:   func() error { return live },
		Status: func() report.Status { return report.Status{Node: "a"} },
	})
	expect("unready", "/livez", 200, "ok")
	expect("unready", "/startupz", 200, "ok")
	expect("unready", "/readyz", 503, "no quorum:; shard 3")
	if code, body := do(t, http.MethodGet, url+"/api/v1/status", ""); code != 200 || !strings.HasPrefix(body, "{\n  \"node\": \"a\",\n") {
		t.Errorf("status: %d %s", code, body)
	}

	ready = nil
	expect("ready", "/readyz", 200, "ok")

	s.Draining()
	expect("draining", "/readyz", 503, "draining: the node is stopping")
	expect("draining", "/livez", 200, "ok")

	live = errors.New("disk failed")
	expect("failed", "/livez", 503, "disk failed")
}

func TestMetricsHaveTheProcess(t *testing.T) {
	url := start(t, New(Config{Log: slog.New(slog.DiscardHandler)}))
	code, body := do(t, http.MethodGet, url+"/metrics", "")
	for _, name := range []string{"go_goroutines", "process_cpu_seconds_total"} {
		if code != 200 || !strings.Contains(body, "\n"+name+" ") {
			t.Errorf("%d, no %s", code, name)
		}
	}
}

func TestTheAPIIsForLoopback(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{Status: func() report.Status { return report.Status{} }})
	url := start(t, s)
	for host, want := range map[string]int{"": 200, "localhost:1": 200, "[::1]": 200, "evil.example:18083": 403} {
		if code, body := do(t, http.MethodGet, url+"/api/v1/status", "", "Host", host); code != want {
			t.Errorf("Host %q: %d %s", host, code, body)
		}
	}
	for _, addr := range []string{"10.0.0.1:5", "0.0.0.0:5", "[::]:5", "example.org", ""} {
		if isLoopback(addr) {
			t.Errorf("%q counts as loopback", addr)
		}
	}
}

func TestUnknownPathsAndMethods(t *testing.T) {
	url := start(t, New(Config{Log: slog.New(slog.DiscardHandler)}))
	for path, want := range map[string]int{"/nothing": 404, "/console": 200, "/": 200} { // / leads to the console
		if code, _ := do(t, http.MethodGet, url+path, ""); code != want {
			t.Errorf("%s is %d; want %d", path, code, want)
		}
	}
	resp, err := http.Post(url+"/readyz", "text/plain", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 405 {
		t.Errorf("POST /readyz is %d", resp.StatusCode)
	}
}

// do sends a request with headers, from loopback.
func do(t *testing.T, method, url, body string, header ...string) (int, string) {
	t.Helper()
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// elsewhere is a Host that makes a request over loopback one from elsewhere.
const elsewhere = "shoal.example:18083"

func TestToken(t *testing.T) {
	token := "0123456789abcdef"
	open := fakeNode{Status: func() report.Status { return report.Status{} }, Live: func() error { return nil }}
	var log bytes.Buffer
	closed, asked := New(Config{Log: slog.New(slog.DiscardHandler)}), New(Config{
		Tokens: func() []Token { return []Token{{Name: "token", Role: Admin, secret: token}} }, ProtectMetrics: true, Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	closed.attachFake(open)
	asked.attachFake(open)
	closedURL, askedURL := start(t, closed), start(t, asked)
	for _, c := range []struct {
		url, host, authorization string
		want                     int
	}{
		{closedURL, "", "", 200},
		{closedURL, elsewhere, "", 403},
		{closedURL, elsewhere, "Bearer ", 403},
		{closedURL, elsewhere, "Bearer " + token, 403},
		{askedURL, "", "", 401}, // a sidecar, or a forwarded port
		{askedURL, "", "Bearer wrong", 401},
		{askedURL, "", "Bearer " + token, 200},
		{askedURL, elsewhere, "", 401},
		{askedURL, elsewhere, "Bearer ", 401},
		{askedURL, elsewhere, "Bearer " + token + "0", 401},
		{askedURL, elsewhere, "Basic " + token, 401},
		{askedURL, elsewhere, "Bearer " + token, 200},
	} {
		for _, path := range []string{"/api/v1/status", "/metrics"} {
			want := c.want
			if c.url == closedURL && path == "/metrics" {
				want = 200
			}
			if code, body := do(t, http.MethodGet, c.url+path, "", "Host", c.host, "Authorization", c.authorization); code != want {
				t.Errorf("%s, Host %q, %q: %d %s, want %d", path, c.host, c.authorization, code, body, want)
			}
		}
	}
	for _, path := range []string{"/livez", "/startupz"} {
		if code, _ := do(t, http.MethodGet, askedURL+path, "", "Host", elsewhere); code != 200 {
			t.Errorf("%s wants a token: %d", path, code)
		}
	}
	if want := `msg="request refused" request="GET /api/v1/status" remote=127.0.0.1:`; !strings.Contains(log.String(), want) || !strings.Contains(log.String(), `reason="no token: `) {
		t.Errorf("no %s in the log\n%s", want, &log)
	}
	token = "fedcba9876543210"
	if code, _ := do(t, http.MethodGet, askedURL+"/api/v1/status", "", "Authorization", "Bearer 0123456789abcdef"); code != 401 {
		t.Errorf("a token that is replaced: %d", code)
	}
	if code, _ := do(t, http.MethodGet, askedURL+"/api/v1/status", "", "Authorization", "Bearer "+token); code != 200 {
		t.Errorf("its successor: %d", code)
	}
}

// TestRefusalsDoNotFillTheLog: one line a second, which says how many had none.
func TestRefusalsDoNotFillTheLog(t *testing.T) {
	var r refusalThrottle
	now := time.Unix(1000, 0)
	for i, want := range []struct {
		others int
		ok     bool
	}{{0, true}, {0, false}, {0, false}, {2, true}, {0, true}} {
		if others, ok := r.mayLog(now.Add(time.Duration(max(0, i-2)) * refusalLogInterval)); others != want.others || ok != want.ok {
			t.Errorf("refusal %d: %d, %v; want %v", i, others, ok, want)
		}
	}
}

func TestOperate(t *testing.T) {
	var got []string
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	url := start(t, s)
	if code, _ := do(t, http.MethodPost, url+"/api/v1/cluster/drain", `{"node":"b"}`); code != 503 {
		t.Errorf("while opening: %d", code)
	}
	s.attachFake(fakeNode{Operate: func(_ context.Context, command, node string, force bool) (string, error) {
		got = append(got, fmt.Sprint(command, " ", node, " ", force))
		switch node {
		case "x":
			return "", errors.New("x is no member")
		case "y":
			return "", fmt.Errorf("%s %s: %w", command, node, directory.ErrNoLeader)
		}
		return "done", nil
	}, MoveClients: func(_ context.Context, rate int, stop bool) (string, error) {
		got = append(got, fmt.Sprint("clients ", rate, " ", stop))
		return "clients too", nil
	}})
	for _, c := range []struct {
		path, body string
		code       int
		text       string
	}{
		{"drain", `{"node":"b"}`, 200, "{\n  \"text\": \"done\"\n}\n"},
		{"remove", `{"node":"b","force":true}`, 200, "{\n  \"text\": \"done\"\n}\n"},
		{"rebalance", `{}`, 200, "{\n  \"text\": \"done\"\n}\n"},
		{"rebalance", `{"clients":"move","rate":5}`, 200, "{\n  \"text\": \"done; clients too\"\n}\n"},
		{"rebalance", `{"clients":"stop"}`, 200, "{\n  \"text\": \"clients too\"\n}\n"},
		{"rebalance", `{"clients":"stop","rate":5}`, 400, ""},
		{"rebalance", `{"clients":"stay"}`, 400, ""},
		{"drain", `{"node":"b","clients":"move"}`, 400, ""},
		{"undrain", `{"node":"x"}`, 409, `{"title":"Conflict","status":409,"detail":"x is no member"}` + "\n"},
		{"undrain", `{"node":"y"}`, 503, ""},
		{"replicas", `{"replicas":4}`, 400, ""},
		{"replicas", `{"replicas":5,"node":"b"}`, 400, ""},
		{"drain", `{"replicas":5,"node":"b"}`, 400, ""},
		{"recover", `{}`, 404, ""},
		{"drain", `{}`, 400, ""},
		{"rebalance", `{"node":"b"}`, 400, ""},
		{"drain", `{"nod":"b"}`, 400, ""},
		{"drain", ``, 400, ""},
	} {
		if code, text := do(t, http.MethodPost, url+"/api/v1/cluster/"+c.path, c.body); code != c.code || c.text != "" && text != c.text {
			t.Errorf("%s %s: %d %q, want %d %q", c.path, c.body, code, text, c.code, c.text)
		}
	}
	if want := "drain b false, remove b true, rebalance  false, rebalance  false, clients 5 false, clients 0 true, undrain x false, undrain y false"; strings.Join(got, ", ") != want {
		t.Errorf("carried out: %q, want %q", got, want)
	}
	if code, _ := do(t, http.MethodGet, url+"/api/v1/cluster/drain", ""); code != 405 {
		t.Errorf("GET drain: %d", code)
	}
}

// TestNoOrdersOfWebPages: a page in the operator's browser can send requests to
// loopback, but not drain a node.
func TestNoOrdersOfWebPages(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{Operate: func(context.Context, string, string, bool) (string, error) {
		t.Error("carried out")
		return "", nil
	}})
	url := start(t, s)
	for _, header := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://evil.example"}, {"Origin", "null"}} {
		if code, body := do(t, http.MethodPost, url+"/api/v1/cluster/drain", `{"node":"b"}`, header...); code != 403 {
			t.Errorf("%q: %d %s", header, code, body)
		}
	}
}

// TestNoWorkForWebPages: a page of another origin cannot read answers, but an image whose address is that of
// a backup would make all nodes copy their shards.
func TestNoWorkForWebPages(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{Status: func() report.Status { return report.Status{} }, Digest: func() []report.GroupDigest { return nil }})
	url := start(t, s)
	for site, want := range map[string]int{"cross-site": 403, "same-site": 403, "same-origin": 200, "none": 200} {
		if code, body := do(t, http.MethodGet, url+"/api/v1/digest", "", "Sec-Fetch-Site", site); code != want {
			t.Errorf("%s: %d %s, want %d", site, code, body, want)
		}
	}
}

// slowReader takes what a connection of 64 KiB/s does before a deadline.
type slowReader struct {
	http.ResponseWriter
	room int
}

func (s *slowReader) SetWriteDeadline(t time.Time) error {
	s.room = int(time.Until(t).Seconds()+1) * 64 << 10
	return nil
}

func (s *slowReader) Write(b []byte) (int, error) {
	if s.room -= len(b); s.room < 0 {
		return 0, os.ErrDeadlineExceeded
	}
	return len(b), nil
}

// TestLargeBlockHasTime: a backup has a message that takes minutes on its way to a slow receiver.
func TestLargeBlockHasTime(t *testing.T) {
	var err error
	r := &request{Request: httptest.NewRequest(http.MethodGet, "/", nil)}
	sendFile(&slowReader{ResponseWriter: httptest.NewRecorder()}, r, "shoal.backup", func(_ *request, w io.Writer) error {
		_, err = w.Write(make([]byte, 32<<20))
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// endless sends a backup until nobody wants it any more.
type endless struct{ noBackups }

func (endless) Take(ctx context.Context, w io.Writer) (*shoalpb.BackupCounts, error) {
	for ctx.Err() == nil {
		if _, err := w.Write(make([]byte, 1<<20)); err != nil {
			return nil, err
		}
	}
	return nil, ctx.Err()
}

// TestCloseDuringRequest: a node that has closed does not find a leader any more. Nobody waits for that.
func TestCloseDuringRequest(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	asked := make(chan struct{})
	s.attachFake(fakeNode{Report: func(ctx context.Context, _ *peerquery.Report, _ peerquery.Params) (any, error) {
		close(asked)
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	url := start(t, s)
	go func() {
		if resp, err := http.Get(url + "/api/v1/ended"); err == nil {
			resp.Body.Close()
		}
	}()
	<-asked
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // less than the time-outs that would end it anyway
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Error(err)
	}
}

// TestCloseDuringBackup: a node does not wait for a backup when it stops, also if the receiver is slow.
func TestCloseDuringBackup(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler)})
	s.attachFake(fakeNode{Backups: endless{}})
	resp, err := http.Get(start(t, s) + "/api/v1/backup")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() // nobody reads it
	time.Sleep(100 * time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // less than the time-outs that would end it anyway
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Error(err)
	}
}
