//test:package slow

package webhook

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/credential"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// request is what a receiver has got.
type request struct {
	header http.Header
	body   []byte
	status int
}

type receiver struct {
	*httptest.Server
	mu       sync.Mutex
	requests []request
}

// startReceiver runs a server. answer gets the number of the request, from 0, and returns the status.
func startReceiver(t *testing.T, answer func(n int, body []byte, h http.Header) int) *receiver {
	rc := new(receiver)
	rc.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		rc.mu.Lock()
		defer rc.mu.Unlock()
		status := http.StatusOK
		if answer != nil {
			status = answer(len(rc.requests), body, w.Header())
		}
		rc.requests = append(rc.requests, request{r.Header, body, status})
		w.WriteHeader(status)
		fmt.Fprintln(w, "you sent\n", r.URL, r.Header["Authorization"])
	}))
	t.Cleanup(rc.Close)
	return rc
}

func (rc *receiver) all() []request {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.requests
}

// accepted returns the payloads in the JSON lists that were answered with 200.
func (rc *receiver) accepted(t *testing.T) (payloads []string) {
	for _, r := range rc.all() {
		var list []jsonMessage
		tt.Must(t, json.Unmarshal(r.body, &list))
		for _, m := range list {
			if r.status != http.StatusOK {
				break
			} else if m.Payload != nil {
				payloads = append(payloads, *m.Payload)
			} else {
				payloads = append(payloads, string(m.PayloadBase64))
			}
		}
	}
	return payloads
}

func newTarget(t *testing.T, c Config) target.Target {
	t.Helper()
	to, err := New(c)
	tt.Must(t, err)
	return to
}

func open(t *testing.T, c Config) target.Writer {
	t.Helper()
	return tt.Open(t, newTarget(t, c), tt.Source)
}

// TestSignatureOfStandardWebhooks uses the test vector of the specification's libraries.
func TestSignatureOfStandardWebhooks(t *testing.T) {
	const secret, want = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	for file, count := range map[string]int{
		"whsec_" + secret: 1, "\ufeff\"whsec_" + secret + "\"\r\n": 1, secret + "\n": 2, "# new\nwhsec_" + secret + "\n# old\nnot base64!\n": 2,
	} {
		keys, err := readKeys(nil, tt.File(t, file))
		tt.Must(t, err)
		headers := http.Header{}
		sign(headers, keys, "msg_p5jXN8AQM9LWM0D4loKWxJek", time.Unix(1614265330, 0), []byte(`{"test": 2432232314}`))
		if got := strings.Fields(headers.Get("webhook-signature")); len(got) != count || got[0] != want {
			t.Errorf("%q: %q", file, got)
		}
	}
	_, err := readKeys(nil, tt.File(t, "whsec_"+tt.Password+"!"))
	tt.WantError(t, err, "want base64")
}

func TestRequest(t *testing.T) {
	rc, began := startReceiver(t, nil), time.Now()
	w := open(t, Config{URL: rc.URL, SecretFile: tt.File(t, "whsec_a2V5\n"), HeadersFile: tt.File(t, "# token\r\nauthorization: Bearer x\r\n")})
	m := tt.Messages(7, `{"n": 12345678901234567890.10}`)[0]
	m.Received, m.ContentType, m.CorrelationData, m.UserProperties = time.Unix(1, 0), "application/json", []byte{0}, []target.Property{{Name: "a", Value: "b"}}
	tt.Deliver(t, w, []target.Message{m})
	got := rc.all()[0]
	tt.WantEqual(t, []string{string(got.body)}, []string{`{"id":"fedcba9876543210-7","time":"1970-01-01T00:00:01.000000Z","topic":"plant/a/p1/data",` +
		`"client":"sensor","qos":1,"retain":false,"payload":"{\"n\": 12345678901234567890.10}","json":{"n":12345678901234567890.10},` +
		`"properties":{"a":"b"},"content_type":"application/json","correlation_data_base64":"AA=="}`})
	// Receivers refuse an old timestamp, so it is the time of the attempt.
	seconds, _ := strconv.ParseInt(got.header.Get("webhook-timestamp"), 10, 64)
	want := http.Header{"Authorization": {"Bearer x"}, "Content-Type": {"application/json"}, "Idempotency-Key": nil}
	sign(want, [][]byte{[]byte("key")}, "fedcba9876543210-7", time.Unix(max(seconds, began.Unix()), 0), got.body)
	for name := range want {
		tt.WantEqual(t, got.header[name], want[name])
	}
}

func TestHostileMessages(t *testing.T) {
	batch := tt.Hostile()
	var payloads []string
	for _, m := range batch {
		payloads = append(payloads, string(m.Payload))
	}
	rc := startReceiver(t, nil)
	tt.WantRejected(t, tt.Deliver(t, open(t, Config{URL: rc.URL, Batch: 10}), batch), nil)
	tt.WantEqual(t, rc.accepted(t), payloads)
	for _, r := range rc.all() {
		if n := bytes.Count(r.body, []byte(`{"id":`)); n > 10 || n > 1 && len(r.body) > 1<<20 || depth(string(r.body)) > 64 {
			t.Errorf("a request has %d messages, %d bytes and %d levels", n, len(r.body), depth(string(r.body)))
		}
	}

	rc = startReceiver(t, nil)
	last := batch[len(batch)-1].Seq
	tt.WantRejected(t, tt.Deliver(t, open(t, Config{URL: rc.URL, Format: "raw"}), batch), map[uint64]string{last: "bytes of headers"})
	var bodies []string
	for i, r := range rc.all() {
		bodies = append(bodies, string(r.body))
		if topic, err := url.PathUnescape(r.header.Get("mqtt-topic")); topic != batch[i].Topic {
			t.Errorf("topic %q, %v; want %q", topic, err, batch[i].Topic)
		}
	}
	tt.WantEqual(t, bodies, payloads[:last-1])
}

func TestBatchIsSplitAroundRefusedMessages(t *testing.T) {
	for _, status := range []int{400, 413, 422} {
		rc := startReceiver(t, func(_ int, body []byte, _ http.Header) int {
			if bytes.Contains(body, []byte("bad")) {
				return status
			}
			return http.StatusOK
		})
		w, batch, code := open(t, Config{URL: rc.URL, Batch: 5}), tt.Messages(1, "1", "bad", "2", "3", "bad", "bad", "4", "5"), fmt.Sprint(status)
		// If the connector could not set them aside, they are still not taken for delivered.
		w.Write(t.Context(), batch)
		tt.WantRejected(t, tt.Deliver(t, w, batch), map[uint64]string{2: code, 5: code, 6: code})
		tt.WantEqual(t, rc.accepted(t), tt.Numbers(1, 5))
		seen := map[string]bool{}
		for _, r := range rc.all() {
			if id := r.header.Get("webhook-id"); seen[id] {
				t.Errorf("two requests have the id %s", id)
			} else {
				seen[id] = true
			}
		}
	}
}

// TestRateLimit: a batch gets through a server that refuses every third request, and repeats keep their ids.
func TestRateLimit(t *testing.T) {
	rc := startReceiver(t, func(n int, _ []byte, h http.Header) int {
		if h.Set("Retry-After", "7"); n%3 == 2 {
			return http.StatusTooManyRequests
		}
		return http.StatusOK
	})
	to := newTarget(t, Config{URL: rc.URL, Batch: 2})
	for range 10 {
		err := tt.Open(t, to, tt.Source).Write(t.Context(), tt.Numbered(1, 20))
		if after, ok := errors.AsType[*target.RetryAfter](err); err != nil && (!ok || after.Wait != 7*time.Second) {
			t.Fatalf("%#v", err)
		}
	}
	tt.WantEqual(t, rc.accepted(t), tt.Numbers(1, 20))
	if failed, repeat := rc.all()[2], rc.all()[3]; !bytes.Equal(failed.body, repeat.body) || failed.header.Get("webhook-id") != repeat.header.Get("webhook-id") {
		t.Errorf("%s was repeated as %s", failed.body, repeat.body)
	}
	restored := tt.Source
	restored.Incarnation++
	tt.Open(t, to, restored).Write(t.Context(), tt.Numbered(1, 1))
	if last := rc.all()[len(rc.all())-1]; last.header.Get("webhook-id") != restored.MessageID(1) {
		t.Errorf("a new incarnation's message was skipped: %s", last.body)
	}
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)
	for header, want := range map[string]time.Duration{
		"": 0, "soon": 0, "-1": 0, "2": 2 * time.Second, "86400": maxRetryAfter, "99999999999999999999": maxRetryAfter,
		"Sun, 01 Mar 2026 08:01:00 GMT": time.Minute, "Sun, 01 Mar 2026 07:00:00 GMT": 0,
	} {
		if got := retryAfter(header, now); got != want {
			t.Errorf("%q: %v, want %v", header, got, want)
		}
	}
}

// TestOtherAnswersAreRepeated: they are no rejections, lead nowhere else, and show no secret.
func TestOtherAnswersAreRepeated(t *testing.T) {
	elsewhere := startReceiver(t, nil)
	for _, status := range []int{301, 302, 307, 308, 401, 403, 404, 409, 410, 415, 500, 503} {
		rc := startReceiver(t, func(_ int, _ []byte, h http.Header) int {
			h.Set("Location", elsewhere.URL)
			return status
		})
		w := open(t, Config{URLFile: tt.File(t, rc.URL+"/a"+tt.Password+"?token=b"+tt.Password), HeadersFile: tt.File(t, "Authorization: Bearer c"+tt.Password)})
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 2)), fmt.Sprint("answers ", status))
		rc.Close()
		tt.WantError(t, w.Write(t.Context(), tt.Numbered(1, 2)), "post to 127.0.0.1")
	}
	if len(elsewhere.all()) > 0 {
		t.Error("a redirect was followed")
	}
}

// TestErrorsQuoteNoMessage: a server may repeat the request in its answer, also where that is not HTTP.
func TestErrorsQuoteNoMessage(t *testing.T) {
	for answer, want := range map[string]string{
		"HTTP/1.1 500 %s\r\n\r\ncannot store %[1]s with %s":     "answers 500 Internal Server Error",
		"HTTP/1.1 503 Busy\r\nRetry-After: 1\r\n\r\n%s with %s": "answers 503",
		"HTTP/1.1 200 OK\r\n%s with %s\r\n\r\n":                 "no valid answer",
		"%s,%s\r\n\r\n":                                         "no valid answer",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				fmt.Fprintf(conn, answer, body, r.Header.Get("X-Key"))
				conn.Close()
			}
		}))
		defer server.Close()
		w := open(t, Config{URL: server.URL, Format: "raw", HeadersFile: tt.File(t, "X-Key: "+tt.Password)})
		tt.WantQuoted(t, w.Write(t.Context(), tt.Messages(1, tt.Private)), want)
	}
}

func TestSecretsAreMasked(t *testing.T) {
	u, err := url.Parse("https://user-token@example.org/hooks/T0123456789?db=plant-one&key=a%2Bb+c&bare-token")
	tt.Must(t, err)
	all := secretsOf(u, true, http.Header{"Authorization": {"Bearer abcdefgh/ijklmnop"}, "Cookie": {"id=0123abcd; theme=dark"}})
	for answer, want := range map[string]string{
		"no database\n plant-one":        "no database plant-one",
		`{"token":"abcdefgh\/ijklmnop"}`: `{"token":"***\***"}`,
		"bad token abcdefgh/i...":        "bad token***...",
		"session 0123abcd":               "session ***",
		"no hook T0123456789":            "no hook ***",
		"user-token, bare-token":         "***, ***",
		"key=a%2Bb+c (a+b c)":            "key=*** (***)",
	} {
		if got := excerpt(answer, all); got != want {
			t.Errorf("%q: got %q, want %q", answer, got, want)
		}
	}
}

func TestTLSAndBasicAuthentication(t *testing.T) {
	files, config := tt.Certificates(t)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "shoal" || password != tt.Password || r.ProtoMajor != 2 {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	server.TLS, server.EnableHTTP2, server.Config.ErrorLog = config, true, log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	urlFile := tt.File(t, strings.Replace(server.URL, "//", "//shoal:"+tt.Password+"@", 1))
	tt.Deliver(t, open(t, Config{URLFile: urlFile, TLS: files}), tt.Numbered(1, 2))
	tt.WantError(t, newTarget(t, Config{URLFile: urlFile}).Check(t.Context()), "certificate")
	tt.WantError(t, open(t, Config{URL: strings.Replace(server.URL, "https", "http", 1)}).Write(t.Context(), tt.Numbered(1, 2)), "127.0.0.1") // 400, or a reset
	tt.WantError(t, open(t, Config{URLFile: urlFile, TLS: credential.TLS{CA: files.CA}}).Write(t.Context(), tt.Numbered(1, 2)), "post to")
}

func TestCheck(t *testing.T) {
	rc := startReceiver(t, nil)
	tt.Must(t, newTarget(t, Config{URL: rc.URL}).Check(t.Context()))
	if len(rc.all()) > 0 {
		t.Error("Check has sent a request")
	}
	for want, c := range map[string]Config{
		"refused":           {URL: "http://" + tt.UnusedAddr(t) + "/" + tt.Password},
		"secret-file: open": {URL: rc.URL, SecretFile: "missing"},
		`"Name: value"`:     {URL: rc.URL, HeadersFile: tt.File(t, "Bearer "+tt.Password)},
		"want https://":     {URLFile: tt.File(t, tt.Password)},
	} {
		tt.WantError(t, newTarget(t, c).Check(t.Context()), want)
	}
}

func TestValidate(t *testing.T) {
	const u = "https://example.org/hook"
	for want, c := range map[string]Config{
		"url: is missing":           {},
		"url: want https://":        {URL: "example.org/hook"},
		"url: has a password":       {URL: "https://u:" + tt.Password + "@example.org"},
		"put the URL into url-file": {URL: u + "?u=a&p=" + tt.Password},
		"have no effect":            {URL: "http://example.org", TLS: credential.TLS{CA: "ca"}},
		"format: want json":         {URL: u, Format: "xml"},
		"batch: the format raw":     {URL: u, Format: "raw", Batch: 2},
		"set format to line":        {URL: u, Format: "json", Line: &Line{}},
		"leave out precision":       {URL: u + "?precision=s", Format: "line"},
		"line: measurement: ":       {URL: u, Line: &Line{Measurement: "#x"}},
		"line: tags: a: ":           {URL: u, Line: &Line{Tags: map[string]string{"a": "topic.0"}}},
		"line: fields: time: ":      {URL: u, Line: &Line{Fields: map[string]string{"time": "json.time"}}},
	} {
		tt.WantError(t, c.Validate(), want)
	}
}

func TestEachAcceptedRequestIsAStep(t *testing.T) {
	var requests, steps atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 0 && requests.Add(1) > 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	w := open(t, Config{URL: server.URL, Format: "raw"})
	w.(target.Stepper).OnStep(func() { steps.Add(1) })
	var batch []target.Message
	for seq := range uint64(4) {
		batch = append(batch, target.Message{Seq: seq + 1, Topic: "t", Payload: []byte("1")})
	}
	if err := w.Write(t.Context(), batch); err == nil || steps.Load() != 2 {
		t.Errorf("%d steps, and the error %v", steps.Load(), err)
	}
}
