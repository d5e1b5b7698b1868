// Package webhook posts the messages of a connector to an HTTP server, at least once and in order.
// Bodies are JSON, the payload alone, or InfluxDB's line protocol. Requests are signed as Standard
// Webhooks specifies.
package webhook

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cmd/shoal/internal/connector/target"
)

// maxBodyBytes limits a request with several messages. It is below the 1 MiB that nginx allows by default.
const maxBodyBytes = 1_000_000

// endpoint is the target.
type endpoint struct {
	config   Config // with Format in its standard spelling
	format   format
	batch    int
	progress progress
}

// Check implements target.Target.
func (e *endpoint) Check(ctx context.Context) error {
	cl, err := e.config.newClient()
	if err != nil {
		return err
	}
	defer cl.transport.CloseIdleConnections()
	if e.config.Format != "line" {
		return cl.dial(ctx) // any request could be taken for a message
	}
	// No lines change nothing, and show a wrong token or database. Some servers object to the empty body.
	headers, body := e.format.request(nil)
	err = cl.post(ctx, "check", headers, body)
	if _, isRefusal := errors.AsType[*refusal](err); isRefusal {
		return nil
	}
	return err
}

// Open implements target.Target. It checks the server, so that a connector without messages shows a fault too.
func (e *endpoint) Open(ctx context.Context, from target.Source) (target.Writer, error) {
	if err := e.Check(ctx); err != nil {
		return nil, err
	}
	cl, err := e.config.newClient()
	if err != nil {
		return nil, err
	}
	return &writer{e, cl, from}, nil
}

// writer is owned by one goroutine.
type writer struct {
	endpoint *endpoint
	client   *client
	from     target.Source
}

// Position implements target.Writer.
func (w *writer) Position() (uint64, bool) { return 0, false }

// Close implements target.Writer.
func (w *writer) Close() { w.client.transport.CloseIdleConnections() }

// Write implements target.Writer. It goes on after a rejection, and does not send those later
// messages again.
func (w *writer) Write(ctx context.Context, batch []target.Message) error {
	e := w.endpoint
	unsent, rejected := e.progress.sortOut(w.from, batch)
	var parts []part
	size := 0
	for _, m := range unsent {
		text, err := e.format.encode(w.from, m)
		if err != nil {
			rejected = append(rejected, target.Rejection{Seq: m.Seq, Reason: err.Error()})
			continue
		}
		if len(parts) == e.batch || size+len(text) > maxBodyBytes {
			if err := w.send(ctx, parts, &rejected); err != nil {
				return err
			}
			parts, size = nil, 0
		}
		parts, size = append(parts, part{m, text}), size+len(text)+1
	}
	if err := w.send(ctx, parts, &rejected); err != nil {
		return err
	}
	if len(rejected) > 0 {
		slices.SortFunc(rejected, func(a, b target.Rejection) int { return cmp.Compare(a.Seq, b.Seq) })
		return rejected
	}
	return nil
}

// send posts parts in one request. If the server refuses it, send posts each half.
func (w *writer) send(ctx context.Context, parts []part, rejected *target.Rejections) error {
	if len(parts) == 0 {
		return nil
	}
	headers, body := w.endpoint.format.request(parts)
	err := w.client.post(ctx, w.requestID(parts), headers, body)
	switch _, isRefusal := errors.AsType[*refusal](err); {
	case err == nil:
		w.endpoint.progress.record(w.from, parts, "")
		return nil
	case !isRefusal:
		return err
	case len(parts) == 1:
		w.endpoint.progress.record(w.from, parts, target.FullText(err))
		*rejected = append(*rejected, target.Rejection{Seq: parts[0].message.Seq, Reason: target.FullText(err)})
		return nil
	}
	if err := w.send(ctx, parts[:len(parts)/2], rejected); err != nil {
		return err
	}
	return w.send(ctx, parts[len(parts)/2:], rejected)
}

// requestID is equal only for requests with the same messages, because receivers drop a request
// whose id they have seen.
func (w *writer) requestID(parts []part) string {
	id := w.from.MessageID(parts[0].message.Seq)
	if len(parts) == 1 {
		return id
	}
	hash := sha256.New()
	for _, p := range parts {
		fmt.Fprintln(hash, p.message.Seq)
	}
	return fmt.Sprintf("%s-%.12x", id, hash.Sum(nil))
}
