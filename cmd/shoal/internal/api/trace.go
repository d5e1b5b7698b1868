package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// TraceTime is how long a trace lasts if the request does not say it.
const TraceTime = 30 * time.Second

// jsonLinesType is the content type of an answer that has a JSON value on each line.
const jsonLinesType = "application/jsonl"

// maxStreamSilence is below the time after which proxies end a silent answer: 60 s in nginx.
const maxStreamSilence = 40 * time.Second

// eventStream is an answer that is streamed while it is produced. It passes each part to send, until ctx
// ends or send fails, because the client has gone.
type eventStream func(ctx context.Context, send func([]event.Event) error) error

// stream makes an endpoint whose answer consists of lines, each with an event.
func stream(path string, answer func(*request) (eventStream, error), params ...string) endpoint {
	e := get(path, answer, params...)
	e.answer, e.isStream = reflect.TypeFor[event.Event](), true
	return e
}

// trace shows what happens to the clients and messages that the request selects.
func trace(r *request) (eventStream, error) {
	q := &r.query
	f := event.Filter{Client: q.Client, Topic: q.Filter}
	if f.Client == "" && f.Topic == "" && q.Address == "" {
		return nil, &Refusal{http.StatusBadRequest, "nothing to trace: want client, topic or address"}
	}
	if q.Address != "" {
		f.Address, _ = types.ParseNetwork(q.Address) // parseQuery has checked it
	}
	limit := q.For
	if limit == 0 {
		limit = TraceTime
	}
	r.logChange(nil, "client", f.Client, "topic", f.Topic, "address", q.Address, "for", limit)
	return func(ctx context.Context, send func([]event.Event) error) error {
		return r.backend.Cluster.Trace(ctx, f, limit, send)
	}, nil
}

// sendStream writes events as they come, until closing ends. Each batch may take writeTimeout. The answer
// ends if the request's token is revoked or loses the role.
func sendStream(closing context.Context, g *guard, needs Role, w http.ResponseWriter, r *http.Request, answer eventStream) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(closing, cancel)()
	w.Header().Set("Content-Type", jsonLinesType)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // or nginx holds the events back
	out := startEventWriter(w)
	defer out.close()
	first, _, _ := g.identify(r)
	err := answer(ctx, func(events []event.Event) error {
		by, why, status := g.identify(r)
		if err := by.checkRole(needs); status == http.StatusOK && err != nil {
			why = err.Error()
		}
		if why != "" && first.isJWT() { // it expires every few minutes, and the console goes on with the next one
			_ = out.write(events)
		}
		if why != "" {
			return fmt.Errorf("the token no longer permits this trace: %s", why)
		}
		return out.write(events)
	})
	if err != nil && ctx.Err() == nil {
		g.log.Debug("a trace has ended early", "error", err)
	}
}

// eventWriter writes events as lines of JSON. After maxStreamSilence it writes a space, which JSON ignores. Safe for
// concurrent use.
type eventWriter struct {
	mu      sync.Mutex
	w       http.ResponseWriter // nil after close
	silence *time.Timer
}

func startEventWriter(w http.ResponseWriter) *eventWriter {
	http.NewResponseController(w).Flush() // so that the client knows that the request is accepted; later calls report errors
	e := &eventWriter{w: w}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.silence = time.AfterFunc(maxStreamSilence, func() {
		_ = e.flush(func(w io.Writer) error { // an error also ends the request's context
			_, err := io.WriteString(w, " ")
			return err
		})
	})
	return e
}

func (e *eventWriter) write(events []event.Event) error {
	if len(events) == 0 {
		return nil
	}
	return e.flush(func(w io.Writer) error {
		enc := json.NewEncoder(w)
		for _, x := range events {
			x.Reason = event.Shown(x.Reason)
			if err := enc.Encode(&x); err != nil {
				return err
			}
		}
		return nil
	})
}

// flush sends what write writes.
func (e *eventWriter) flush(write func(io.Writer) error) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.w == nil {
		return nil
	}
	e.silence.Reset(maxStreamSilence)
	out := http.NewResponseController(e.w)
	if err := out.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if err := write(e.w); err != nil {
		return err
	}
	return out.Flush()
}

// close leaves the server time to end the answer.
func (e *eventWriter) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.silence.Stop()
	_ = http.NewResponseController(e.w).SetWriteDeadline(time.Now().Add(writeTimeout))
	e.w = nil
}
