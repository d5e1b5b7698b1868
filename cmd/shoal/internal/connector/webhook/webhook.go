// Package webhook posts the messages of a connector to an HTTP server, at least once and in order by topic.
// Bodies are JSON, the payload alone, or InfluxDB's line protocol. Requests are signed as Standard
// Webhooks specifies.
package webhook

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/mapping"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/section"
	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

const (
	// maxBodyBytes limits a request with several messages. It is below the 1 MiB that nginx allows by default.
	maxBodyBytes = 1_000_000
	// maxEncodedBytes bounds the encoded messages that wait for a request. They can be far larger than their payloads.
	maxEncodedBytes = 16 << 20
	// maxConnectionAge makes a busy writer look up the server's address again.
	maxConnectionAge = 5 * time.Minute
)

// endpoint is the target.
type endpoint struct {
	config   Config // with defaults, and Format in its standard spelling
	mapping  *mapping.Mapping
	format   format
	batch    int
	progress progress
	// renamesFields: see conflict.go.
	renamesFields bool
}

var _ section.Driver = (*endpoint)(nil)

// Check implements target.Target.
func (e *endpoint) Check(ctx context.Context) error {
	cl, err := e.config.newClient()
	if err != nil {
		return err
	}
	defer cl.transport.CloseIdleConnections()
	return e.check(ctx, cl)
}

func (e *endpoint) check(ctx context.Context, cl *client) error {
	if e.config.Format != "line" {
		return cl.dial(ctx) // any request could be taken for a message
	}
	return e.probe(ctx, cl)
}

// Open implements target.Target. It checks the server, so that a connector without messages shows a fault too.
func (e *endpoint) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	cl, err := e.config.newClient()
	if err != nil {
		return nil, err
	}
	w := &writer{endpoint: e, client: cl, from: from, connected: time.Now()}
	if err := w.Ping(ctx); err != nil {
		w.Close()
		return nil, err
	}
	return w, nil
}

// writer is owned by one goroutine. Those of its requests change no field but roundTrip.
type writer struct {
	endpoint  *endpoint
	client    *client
	from      target.Source
	connected time.Time
	roundTrip atomic.Int64 // the duration of the last request
	stepped   func()       // may be nil
}

var _ target.Stepper = (*writer)(nil)

// OnStep implements target.Stepper.
func (w *writer) OnStep(stepped func()) { w.stepped = stepped }

var (
	_ target.Pinger  = (*writer)(nil)
	_ target.Partial = (*writer)(nil)
	_ target.Pacer   = (*writer)(nil)
)

// Ping implements target.Pinger.
func (w *writer) Ping(ctx context.Context) error { return w.endpoint.check(ctx, w.client) }

// IsDelivered implements target.Partial.
func (w *writer) IsDelivered(seq uint64) bool { return w.endpoint.progress.isDelivered(w.from, seq) }

// Pace implements target.Pacer.
func (w *writer) Pace() target.Pace {
	e := w.endpoint
	remedy := fmt.Sprintf("Raise its parallel, which is %d, if it has several topics", e.config.Parallel)
	if e.config.Format != "raw" {
		remedy += fmt.Sprintf(", or its batch, which is %d, if the receiver takes several messages in a request", e.batch)
	}
	return target.Pace{RoundTrip: time.Duration(w.roundTrip.Load()), Remedy: remedy}
}

// Position implements target.Writer.
func (w *writer) Position() (uint64, bool) { return 0, false }

// Close implements target.Writer.
func (w *writer) Close() { w.client.transport.CloseIdleConnections() }

// Write implements target.Writer. It goes on after a rejection, and does not send those later
// messages again.
func (w *writer) Write(ctx context.Context, batch []target.Message) error {
	e := w.endpoint
	if time.Since(w.connected) > maxConnectionAge {
		w.client.transport.CloseIdleConnections()
		w.connected = time.Now()
	}
	unsent, _ := e.progress.sortOut(w.from, batch)
	for len(unsent) > 0 {
		var parts []part
		for size := 0; len(unsent) > 0 && size < maxEncodedBytes; unsent = unsent[1:] {
			switch text, err := e.format.encode(w.from, unsent[0]); {
			case err != nil:
				e.progress.record(w.from, []part{{message: unsent[0]}}, err.Error())
			case len(text) == 0 && e.config.Format != "raw": // an empty list
				e.progress.record(w.from, []part{{message: unsent[0]}}, "")
			default:
				parts, size = append(parts, part{unsent[0], text}), size+len(text)
			}
		}
		if err := w.sendAll(ctx, parts); err != nil {
			return err
		}
	}
	if _, rejected := e.progress.sortOut(w.from, batch); len(rejected) > 0 {
		return rejected
	}
	return nil
}

// send posts parts in one request, and records the answer. If the server refuses it, send posts each half.
func (w *writer) send(ctx context.Context, parts []part) error {
	err := w.post(ctx, parts)
	switch r, isRefusal := errors.AsType[*refusal](err); {
	case isRefusal && len(parts) == 1 && w.client.refusesAll(r):
		return &target.Failure{Seq: parts[0].message.Seq, IsSuspect: true, Err: fmt.Errorf("%w, as it does to a request without messages; correct the URL", err)}
	case err == nil:
		w.client.hasDelivered.Store(true)
		w.endpoint.progress.record(w.from, parts, "")
		if w.stepped != nil {
			w.stepped()
		}
		return nil
	case !isRefusal && len(parts) == 1:
		failure, ok := errors.AsType[*target.Failure](err)
		return &target.Failure{Seq: parts[0].message.Seq, IsSuspect: ok && failure.IsSuspect, Err: err}
	case !isRefusal:
		return err
	case len(parts) == 1:
		w.endpoint.progress.record(w.from, parts, target.FullText(err))
		return nil
	}
	if err := w.send(ctx, parts[:len(parts)/2]); err != nil {
		return err
	}
	return w.send(ctx, parts[len(parts)/2:])
}

// post posts parts, and again whenever it has renamed a field in them whose type InfluxDB refuses.
func (w *writer) post(ctx context.Context, parts []part) error {
	e := w.endpoint
	for renamed := 0; ; renamed++ {
		headers, body := e.format.request(parts)
		began := time.Now()
		err := w.client.post(ctx, w.requestID(parts), headers, body, e.config.Codes)
		w.roundTrip.Store(int64(time.Since(began)))
		r, ok := errors.AsType[*refusal](err)
		if !ok || !e.renamesFields || renamed == maxRenames {
			return err
		}
		c, isChanged := resolveConflict(parts, r.body)
		if !isChanged {
			return err
		}
		e.mapping.NoteOneOfMany(target.Warning, c.notice(), moreConflictsNotice)
	}
}

// requestID is equal only for requests with the same messages, because receivers drop a request
// whose id they have seen.
func (w *writer) requestID(parts []part) string {
	id := parts[0].message.ID(w.from)
	if len(parts) == 1 {
		return id
	}
	hash := sha256.New()
	for _, p := range parts {
		fmt.Fprintln(hash, p.message.Number())
	}
	return fmt.Sprintf("%s-%.12x", id, hash.Sum(nil))
}
