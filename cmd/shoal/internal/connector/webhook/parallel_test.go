package webhook

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
	tt "github.com/shoalmq/shoal/cmd/shoal/internal/connector/targettest"
)

// handler is a server without a network. It returns the status.
type handler func(*http.Request) int

func (h handler) RoundTrip(r *http.Request) (*http.Response, error) {
	status := h(r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: status, Body: http.NoBody}, nil
}

func openInMemory(t *testing.T, c Config, h handler) *writer {
	c.URL = "http://127.0.0.1/"
	e := newTarget(t, c).(*endpoint)
	cl, err := e.config.newClient()
	tt.Must(t, err)
	cl.transport.RegisterProtocol("http", h)
	return &writer{endpoint: e, client: cl, from: tt.Source}
}

func onTopics(count, topics int) []target.Message {
	batch := tt.Numbered(1, count)
	for i := range batch {
		batch[i].Topic = fmt.Sprint("t/", i%topics)
	}
	return batch
}

func TestRateAt100ms(t *testing.T) {
	for parallel, want := range map[int][2]float64{0: {10, 10}, 64: {550, 640}} {
		synctest.Test(t, func(t *testing.T) {
			w := openInMemory(t, Config{Parallel: parallel}, func(*http.Request) int {
				time.Sleep(100 * time.Millisecond)
				return 200
			})
			began := time.Now()
			tt.Must(t, w.Write(t.Context(), onTopics(2000, 100)))
			if rate := 2000 / time.Since(began).Seconds(); rate < want[0] || rate > want[1] {
				t.Errorf("parallel %d: %.0f messages a second", parallel, rate)
			}
		})
	}
}

// TestOrderByTopic: each message arrives once and in order, although requests take different times, fail and are split.
func TestOrderByTopic(t *testing.T) {
	for _, size := range []int{1, 7} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			requests, got := 0, map[int][]int{}
			w := openInMemory(t, Config{Parallel: 8, Batch: size, Format: "line"}, func(r *http.Request) int {
				body, _ := io.ReadAll(r.Body)
				time.Sleep(time.Duration(body[len(body)-2]%7) * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				if requests++; requests%23 == 0 {
					return 500
				} else if strings.Contains(string(body), "value=100 ") {
					return 400
				}
				for line := range strings.Lines(string(body)) {
					var topic, n int
					fmt.Sscanf(line, "mqtt,topic=t/%d value=%d", &topic, &n)
					got[topic] = append(got[topic], n)
				}
				return 200
			})
			err := error(new(target.Failure))
			for errors.As(err, new(*target.Failure)) {
				err = w.Write(t.Context(), onTopics(500, 13))
			}
			if rejected, _ := errors.AsType[target.Rejections](err); len(rejected) != 1 || w.IsDelivered(100) || !w.IsDelivered(500) {
				t.Errorf("batch %d: %v", size, err)
			}
			for topic := range 13 {
				var want []int
				for n := topic + 1; n <= 500; n += 13 {
					if n != 100 {
						want = append(want, n)
					}
				}
				if !slices.Equal(got[topic], want) {
					t.Errorf("batch %d: topic %d has %v", size, topic, got[topic])
				}
			}
		})
	}
}

func TestCodes(t *testing.T) {
	mapped := &target.Codes{Delivered: []string{"409"}, SetAside: []string{"5xx"}, Retry: []string{"503", "400"}}
	for codes, outcomes := range map[*target.Codes]map[int]string{
		nil:    {409: "suspect", 500: "suspect", 400: "set aside", 401: "outage", 429: "outage", 503: "outage", 302: "outage"},
		mapped: {409: "delivered", 500: "set aside", 400: "suspect", 422: "set aside", 503: "outage"},
	} {
		for status, want := range outcomes {
			err := openInMemory(t, Config{Codes: codes}, func(*http.Request) int { return status }).Write(t.Context(), tt.Numbered(7, 9))
			got := fmt.Sprint(err)
			if failure, ok := errors.AsType[*target.Failure](err); ok && failure.Seq == 7 {
				got = map[bool]string{true: "suspect", false: "outage"}[failure.IsSuspect]
			} else if errors.As(err, new(target.Rejections)) {
				got = "set aside"
			} else if err == nil {
				got = "delivered"
			}
			if got != want {
				t.Errorf("%d with %v: %s, want %s", status, codes, got, want)
			}
		}
	}
	for want, c := range map[string]Config{
		`codes: retry: "200": want a status`: {Codes: &target.Codes{Retry: []string{"200"}}},
		"5XX is in both":                     {Codes: &target.Codes{Retry: []string{"5xx"}, SetAside: []string{"5XX"}}},
		"parallel: want":                     {Parallel: -1},
		"timeout-seconds: want":              {TimeoutSeconds: 301},
		"on-type-conflict":                   {Line: &Line{OnTypeConflict: "drop"}},
	} {
		c.URL = "http://127.0.0.1/"
		tt.WantError(t, c.Validate(), want)
	}
}

// TestBrokenConnections: a message may be why the server hangs up, but not why it is away.
func TestBrokenConnections(t *testing.T) {
	rc := startReceiver(t, func(int, []byte, http.Header) int { panic(http.ErrAbortHandler) })
	w := open(t, Config{URL: rc.URL})
	for _, isUp := range []bool{true, false} {
		err := w.Write(t.Context(), tt.Numbered(1, 1))
		if failure, ok := errors.AsType[*target.Failure](err); !ok || failure.IsSuspect != isUp || (w.(target.Pinger).Ping(t.Context()) == nil) != isUp {
			t.Errorf("up is %t: %#v", isUp, err)
		}
		rc.Close()
	}
}

func TestFlowingBytesAreProgress(t *testing.T) {
	for pause, want := range map[time.Duration]bool{4 * time.Second: true, 8 * time.Second: true, 16 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			w := openInMemory(t, Config{Format: "raw", TimeoutSeconds: 5}, func(r *http.Request) int {
				for err := error(nil); err == nil; time.Sleep(pause) {
					_, err = io.CopyN(io.Discard, r.Body, 10_000)
				}
				return 200
			})
			if err := w.Write(t.Context(), tt.Messages(1, strings.Repeat("x", 100_000))); (err == nil) != want {
				t.Errorf("with pauses of %v: %v", pause, err)
			}
		})
	}
}

// TestBytesInBuffersAreProgress: a proxy takes the body at once, and passes it on at 1 kB/s.
func TestBytesInBuffersAreProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := openInMemory(t, Config{Format: "raw"}, func(r *http.Request) int {
			n, _ := io.Copy(io.Discard, r.Body)
			time.Sleep(time.Duration(n) * time.Millisecond)
			return 200
		})
		tt.Must(t, w.Write(t.Context(), tt.Messages(1, strings.Repeat("x", 200_000))))
	})
}
