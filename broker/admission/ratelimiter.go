package admission

import (
	"math"
	"sync"
	"time"
)

// meter enforces a rate of pieces (packets) and a rate of bytes. Both are token buckets that
// hold the tokens of one second. A piece always passes, even if that leaves a bucket below
// zero. The client then has to wait until the bucket is back at zero.
//
// A meter that is not shared belongs to the goroutine that reads its connection. A shared one
// is safe for concurrent use, and mu guards its state.
type meter struct {
	shared        bool
	mu            sync.Mutex
	pieces, bytes bucket
	at            time.Time // when the buckets were last filled
}

// bucket is one token bucket of a meter.
type bucket struct {
	rate   float64 // per second, 0 for no bound
	tokens float64 // may be below 0
}

// newMeter returns nil if both rates are 0.
func newMeter(pieces, bytes float64, shared bool) *meter {
	if pieces == 0 && bytes == 0 {
		return nil
	}
	return &meter{shared: shared, pieces: bucket{pieces, pieces}, bytes: bucket{bytes, bytes}, at: time.Now()}
}

// has reports whether m, which may be nil, enforces the rates of q.
func (m *meter) has(q *Quota) bool {
	return m != nil && m.pieces.rate == q.PublishRate && m.bytes.rate == q.PublishBytesRate
}

// pass counts one piece of this size and returns how long to wait before the next.
func (m *meter) pass(now time.Time, bytes int) (wait time.Duration) {
	if m.shared {
		m.mu.Lock()
		defer m.mu.Unlock()
	}
	passed := max(now.Sub(m.at).Seconds(), 0)
	m.at = now
	return max(m.pieces.take(1, passed), m.bytes.take(float64(bytes), passed))
}

// take adds the tokens for the time that has passed, in seconds, and removes n. It returns
// how long it takes until the bucket is no longer below zero.
func (b *bucket) take(n, passed float64) (wait time.Duration) {
	if b.rate == 0 {
		return 0
	}
	b.tokens = min(b.tokens+passed*b.rate, max(b.rate, 1)) - n
	if b.tokens >= 0 {
		return 0
	}
	return time.Duration(min(-b.tokens/b.rate*float64(time.Second), math.MaxInt64/2))
}
