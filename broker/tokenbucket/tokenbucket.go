// Package tokenbucket has the arithmetic of a token bucket, for rate limits such as a client's messages per second. A
// Bucket has no lock and no clock: its caller owns the lock, and remembers when it last filled the bucket. So the two
// buckets of a connection share both, and take 16 bytes each.
//
// golang.org/x/time/rate does not fit: it refuses a request that is larger than the burst, where a large
// packet has to pass and leave a debt, and it cannot take back a token that was used.
package tokenbucket

import (
	"math"
	"time"
)

// Bucket gains tokens at a steady rate. To take tokens or give them back, change Tokens.
type Bucket struct {
	Rate   float64 // tokens per second
	Tokens float64 // below 0 for a debt
}

// Fill adds the tokens for the time that has passed. The bucket then has at most burst.
func (b *Bucket) Fill(elapsed time.Duration, burst float64) {
	b.Tokens = min(b.Tokens+elapsed.Seconds()*b.Rate, burst)
}

// Until returns how long it takes until the bucket has so many tokens, or 0 if it has them.
func (b *Bucket) Until(tokens float64) time.Duration {
	if b.Tokens >= tokens {
		return 0
	}
	return time.Duration(min((tokens-b.Tokens)/b.Rate*float64(time.Second), math.MaxInt64/2))
}
