package link

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/tokenbucket"
	"github.com/shoalmq/shoal/cluster/task"
)

// rateLimiter is a token bucket whose tokens can be refunded. Safe for concurrent use.
type rateLimiter struct {
	// Immutable.
	burst    float64
	refunded task.Signal

	// Guarded by mu.
	mu      sync.Mutex
	bucket  tokenbucket.Bucket
	updated time.Time // when bucket was last filled
}

// newRateLimiter returns a full bucket that gains a token in each interval.
func newRateLimiter(burst int, interval time.Duration) *rateLimiter {
	return &rateLimiter{burst: float64(burst), refunded: task.NewSignal(), bucket: tokenbucket.Bucket{Rate: 1 / interval.Seconds(), Tokens: float64(burst)}}
}

// wait takes a token, and waits for one if necessary. It returns without a token if skip is closed. It
// returns false if ctx ends first.
func (r *rateLimiter) wait(ctx context.Context, skip <-chan struct{}) bool {
	for ctx.Err() == nil {
		r.mu.Lock()
		now := time.Now()
		r.bucket.Fill(now.Sub(r.updated), r.burst)
		r.updated = now
		if r.bucket.Tokens >= 1 {
			r.bucket.Tokens--
			r.mu.Unlock()
			return true
		}
		// Rounded up: a wait of 0 would spin until the clock moves.
		missing := time.NewTimer(r.bucket.Until(1) + 1)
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
	r.bucket.Tokens = min(r.burst, r.bucket.Tokens+1)
	r.mu.Unlock()
	r.refunded.Set()
}
