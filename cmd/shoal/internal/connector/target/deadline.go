package target

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// ConnectTimeout is how long TLS and a login may take. A slow link needs a dozen round trips for them.
	ConnectTimeout = 30 * time.Second
	// MaxHiddenTime bounds the wait for bytes that were sent, but may still be in the buffers of the kernel or a proxy.
	MaxHiddenTime = 5 * time.Minute
	// Expansion estimates how many bytes are sent for each byte of a message at most.
	Expansion = 8
	// slowestByte is the time of a byte on the slowest link that works without a longer timeout: 1 kB/s.
	slowestByte = time.Millisecond
)

// TransferTime returns how long bytes take on the slowest link.
func TransferTime(bytes int) time.Duration { return time.Duration(bytes) * slowestByte }

// ErrNoAnswer is in the cause of a context that its Deadline has ended.
var ErrNoAnswer = errors.New("no answer")

// Deadline ends a call when no bytes have moved for some time. It is safe for concurrent use.
type Deadline struct {
	limit  time.Duration
	cancel context.CancelCauseFunc
	timer  *time.Timer

	mu  sync.Mutex
	end time.Time // zero after Stop
}

// WithDeadline returns a context that ends after limit, unless Moved postpones that. The caller calls Stop.
func WithDeadline(parent context.Context, limit time.Duration) (context.Context, *Deadline) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(limit, func() { cancel(fmt.Errorf("%w within %v", ErrNoAnswer, limit)) })
	return ctx, &Deadline{limit: limit, cancel: cancel, timer: timer, end: time.Now().Add(limit)}
}

// Moved starts the limit anew, and adds the time that sent bytes may take unseen. sent is 0 if bytes have arrived.
func (d *Deadline) Moved(sent int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := time.Now(); !d.end.IsZero() {
		wait := min(max(d.end.Sub(now), d.limit)+TransferTime(sent), d.limit+MaxHiddenTime)
		d.end = now.Add(wait)
		d.timer.Reset(wait)
	}
}

// Stop ends the context.
func (d *Deadline) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end = time.Time{}
	d.timer.Stop()
	d.cancel(nil)
}
