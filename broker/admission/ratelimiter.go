package admission

import (
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/tokenbucket"
)

// rateLimiter enforces a rate of packets and a rate of bytes. Both are token buckets that hold the
// tokens of one second. A packet always passes, even if that leaves a bucket below zero. The
// client then has to wait until the bucket is back at zero.
//
// A rateLimiter that is not shared belongs to the goroutine that reads its connection. A shared
// one is safe for concurrent use, and mu guards its state.
type rateLimiter struct {
	shared         bool
	mu             sync.Mutex
	packets, bytes tokenbucket.Bucket // with a Rate of 0 for no bound
	refilled       time.Time          // when the buckets were last filled
}

// newRateLimiter returns nil if both rates are 0.
func newRateLimiter(packets, bytes float64, shared bool) *rateLimiter {
	if packets == 0 && bytes == 0 {
		return nil
	}
	return &rateLimiter{
		shared: shared, refilled: time.Now(),
		packets: tokenbucket.Bucket{Rate: packets, Tokens: packets}, bytes: tokenbucket.Bucket{Rate: bytes, Tokens: bytes},
	}
}

// hasRates reports whether m, which may be nil, enforces the rates of q.
func (m *rateLimiter) hasRates(q *Quota) bool {
	return m != nil && m.packets.Rate == q.PublishRate && m.bytes.Rate == q.PublishBytesRate
}

// isFull reports whether a new limiter would do the same as m, which is shared.
func (m *rateLimiter) isFull(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range []tokenbucket.Bucket{m.packets, m.bytes} {
		if b.Fill(now.Sub(m.refilled), b.Rate); b.Tokens < b.Rate {
			return false
		}
	}
	return true
}

// buckets returns copies of both buckets.
func (m *rateLimiter) buckets() (packets, bytes tokenbucket.Bucket) {
	if m.shared {
		m.mu.Lock()
		defer m.mu.Unlock()
	}
	return m.packets, m.bytes
}

// take counts one packet of this size and returns how long to wait before the next.
func (m *rateLimiter) take(now time.Time, bytes int) (wait time.Duration) {
	if m.shared {
		m.mu.Lock()
		defer m.mu.Unlock()
	}
	elapsed := max(now.Sub(m.refilled), 0)
	m.refilled = now
	return max(takeTokens(&m.packets, 1, elapsed), takeTokens(&m.bytes, float64(bytes), elapsed))
}

// takeTokens adds the tokens for the time that has passed, and removes n. It returns
// how long it takes until the bucket is no longer below zero.
func takeTokens(b *tokenbucket.Bucket, n float64, elapsed time.Duration) (wait time.Duration) {
	if b.Rate == 0 {
		return 0
	}
	b.Fill(elapsed, max(b.Rate, 1))
	b.Tokens -= n
	return b.Until(0)
}
