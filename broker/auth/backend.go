package auth

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// backEnd is one URL of an HTTP back end. At most maxCallbacks requests run at the same time, and those who wait take
// turns (fairQueue). While it fails, its breaker spares it.
type backEnd struct {
	template requestTemplate
	denials  []int // the statuses that mean "deny"
	client   *http.Client
	timeout  time.Duration
	queue    *fairQueue
	further  *fairQueue // comes before queue for further requests, so that a few clients cannot fill that
	breaker  breaker
	failures failureSeries
}

// asker is the client on whose behalf a request is sent. lane is its place in the fairQueue.
type asker struct {
	client, user, lane string
	isFurther          bool // its lane has a request in progress already
}

var errPaused = errors.New("requests are paused after repeated failures of the back end")

// newBackEnd completes the template with the headers of via.
func newBackEnd(c *CallbackConfig, purpose string, via HTTPConfig, t requestTemplate, placeholders []string, denials ...int) (*backEnd, error) {
	client, err := via.newClient(t.url)
	if err != nil {
		return nil, err
	}
	t.headers = via.headers
	if err := t.check(placeholders); err != nil {
		return nil, err
	}
	return &backEnd{
		template: t, denials: denials, client: client, timeout: c.Timeout, breaker: breaker{now: c.Now},
		queue: newFairQueue(maxCallbacks), further: newFairQueue(maxFurtherCallbacks),
		failures: failureSeries{now: c.Now, failure: Failure{Purpose: purpose, Host: hostOf(t.url)}},
	}, nil
}

// ask runs exchange, which calls send, when it is the client's turn. An error of exchange is a failure of the back end.
func (b *backEnd) ask(ctx context.Context, from asker, exchange func() error) error {
	if !b.breaker.allow(from) {
		return fmt.Errorf("http: %w", errPaused)
	}
	queues := []*fairQueue{b.queue}
	if from.isFurther {
		queues = []*fairQueue{b.further, b.queue}
	}
	for _, queue := range queues {
		if err := queue.acquire(ctx, from.lane); err != nil {
			err = fmt.Errorf("too many requests are already in progress: %w", err)
			if !errors.Is(err, context.Canceled) {
				b.failures.record(from.client, err)
			}
			return fmt.Errorf("http: %w", err)
		}
		defer queue.release()
	}
	err := exchange()
	if err == nil || ctx.Err() == nil { // a client that gives up says nothing about the back end
		b.breaker.record(from, err == nil || errors.Is(err, errRequest))
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		b.failures.record(from.client, err)
	}
	if err != nil {
		return fmt.Errorf("http: %s: %w", b.failures.failure.Host, err)
	}
	return nil
}

func (b *backEnd) send(ctx context.Context, q *callbackRequest) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, b.template.method, q.url, bytes.NewReader(q.body))
	if err != nil { // err has the URL, which may contain a password
		return response{}, errRequest
	}
	r.Header, r.Host = q.headers.Clone(), cmp.Or(q.headers.Get("Host"), r.Host)
	r.Header["Idempotency-Key"] = nil // is not sent, but lets net/http try again if the server has just closed an idle connection
	answer, err := b.client.Do(r)
	if failed, ok := errors.AsType[*url.Error](err); ok { // it has the URL, with the client's names
		err = failed.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer in time: %w", err)
	}
	if err != nil {
		return response{}, err
	}
	defer answer.Body.Close()
	return readResponse(answer, b.denials)
}
