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
// It is safe for concurrent use. Its rates do not change, and mu guards the rest.
type rateLimiter struct {
	mu             sync.Mutex
	packets, bytes tokenbucket.Bucket // with a Rate of 0 for no bound
	refilled       time.Time          // when the buckets were last filled
}

// newRateLimiter returns nil if both rates are 0.
func newRateLimiter(packets, bytes float64) *rateLimiter {
	if packets == 0 && bytes == 0 {
		return nil
	}
	return &rateLimiter{
		refilled: time.Now(),
		packets:  tokenbucket.Bucket{Rate: packets, Tokens: packets}, bytes: tokenbucket.Bucket{Rate: bytes, Tokens: bytes},
	}
}

// withRates returns m, which may be nil, if it has these rates. Otherwise it returns a limiter that has them and the debts of m.
// A higher rate pays a debt at once, as far as its bucket is larger, and the rest sooner. A lower one takes no longer, because the
// debt was made under the former rate.
func (m *rateLimiter) withRates(packets, bytes float64) *rateLimiter {
	next := newRateLimiter(packets, bytes)
	if m == nil || next == nil {
		return next
	}
	formerPackets, formerBytes := m.bucketsAt(next.refilled)
	if formerPackets.Rate == packets && formerBytes.Rate == bytes {
		return m
	}
	inheritDebt(&next.packets, formerPackets)
	inheritDebt(&next.bytes, formerBytes)
	return next
}

func inheritDebt(b *tokenbucket.Bucket, former tokenbucket.Bucket) {
	if former.Tokens < 0 {
		b.Tokens = former.Tokens*min(b.Rate/former.Rate, 1) + max(b.Rate-former.Rate, 0)
	}
}

// wait returns how long it takes until m, which may be nil, has no debt.
func (m *rateLimiter) wait(now time.Time) time.Duration {
	if m == nil {
		return 0
	}
	packets, bytes := m.bucketsAt(now)
	return max(packets.Until(0), bytes.Until(0))
}

// bucketsAt is buckets with the tokens that they have gained by now.
func (m *rateLimiter) bucketsAt(now time.Time) (packets, bytes tokenbucket.Bucket) {
	m.mu.Lock()
	defer m.mu.Unlock()
	packets, bytes = m.packets, m.bytes
	elapsed := max(now.Sub(m.refilled), 0)
	packets.Fill(elapsed, packets.Rate)
	bytes.Fill(elapsed, bytes.Rate)
	return packets, bytes
}

// isFull reports whether a new limiter would do the same as m.
func (m *rateLimiter) isFull(now time.Time) bool {
	packets, bytes := m.bucketsAt(now)
	return packets.Tokens >= packets.Rate && bytes.Tokens >= bytes.Rate
}

// buckets returns copies of both buckets.
func (m *rateLimiter) buckets() (packets, bytes tokenbucket.Bucket) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.packets, m.bytes
}

// take counts one packet of this size and returns how long to wait before the next.
func (m *rateLimiter) take(now time.Time, bytes int) (wait time.Duration) {
	return m.takeMany(now, 1, float64(bytes))
}

func (m *rateLimiter) takeMany(now time.Time, packets, bytes float64) (wait time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	elapsed := max(now.Sub(m.refilled), 0)
	m.refilled = now
	return max(takeTokens(&m.packets, packets, elapsed), takeTokens(&m.bytes, bytes, elapsed))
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
