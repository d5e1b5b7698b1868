package link

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

// rateLimiter is a token bucket whose tokens can be refunded. Safe for concurrent use.
type rateLimiter struct {
	// Immutable.
	burst    float64
	interval time.Duration // between two tokens
	refunded task.Signal

	// Guarded by mu.
	mu      sync.Mutex
	tokens  float64
	updated time.Time // when tokens had this value
}

func newRateLimiter(burst int, interval time.Duration) *rateLimiter {
	return &rateLimiter{burst: float64(burst), interval: interval, refunded: task.NewSignal(), tokens: float64(burst)}
}

// wait takes a token, and waits for one if necessary. It returns without a token if skip is closed. It
// returns false if ctx ends first.
func (r *rateLimiter) wait(ctx context.Context, skip <-chan struct{}) bool {
	for ctx.Err() == nil {
		r.mu.Lock()
		now := time.Now()
		r.tokens = min(r.burst, r.tokens+float64(now.Sub(r.updated))/float64(r.interval))
		r.updated = now
		if r.tokens >= 1 {
			r.tokens--
			r.mu.Unlock()
			return true
		}
		// Rounded up: a wait of 0 would spin until the clock moves.
		missing := time.NewTimer(time.Duration((1-r.tokens)*float64(r.interval)) + 1)
		r.mu.Unlock()
		select {
		case <-missing.C:
		case <-r.refunded:
		case <-skip:
			return true
		case <-ctx.Done():
		}
	}
	return false
}

// refund gives a token back, and wakes a call of wait.
func (r *rateLimiter) refund() {
	r.mu.Lock()
	r.tokens = min(r.burst, r.tokens+1)
	r.mu.Unlock()
	r.refunded.Set()
}
