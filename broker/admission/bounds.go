package admission

import "time"

// Bounds are the limits and rates of one connection, and the user for whom it counts. Its
// fields do not change. Connections of one listener, or of one user on it, share their
// Bounds, unless each connection has its own rates or is a tenant's.
type Bounds struct {
	*Limits
	shared []*rateLimiter // for publishes, shared with other connections
	// publishes and requests are the rate limiters of this connection alone, nil for no limit.
	publishes, requests *rateLimiter
	user                *user // nil for a user without own limits
	// ofUser are the limits of that user. It has the configured ones from group, unless that is empty.
	ofUser *UserLimits
	group  string
	stored *Stored // nil for none
	// ofAll and configured are the parts of the Config that the rates come from. A reload replaces them.
	ofAll      *Limits
	configured *UserLimits
	place      *tenantPlace // nil outside a tenant
}

// MaxSessions returns UserLimits.MaxSessions, 0 for a client without such limits.
func (b *Bounds) MaxSessions() int {
	if b.ofUser == nil {
		return 0
	}
	return b.ofUser.MaxSessions
}

// forConnection returns the Bounds for a new connection.
func (b *Bounds) forConnection() *Bounds {
	if b.PublishRate+b.PublishBytesRate+b.RequestRate == 0 {
		return b
	}
	own := *b
	own.publishes = newRateLimiter(b.PublishRate, b.PublishBytesRate)
	own.requests = newRateLimiter(b.RequestRate, 0)
	return &own
}

// Publish counts a PUBLISH. It returns for how long the broker must not read from the client
// to enforce the rate.
func (b *Bounds) Publish(bytes int) (wait time.Duration) {
	if b.publishes == nil && len(b.shared) == 0 {
		return 0
	}
	now := time.Now()
	if b.publishes != nil {
		wait = b.publishes.take(now, bytes)
	}
	for _, m := range b.shared {
		wait = max(wait, m.take(now, bytes))
	}
	return wait
}

// Request counts a SUBSCRIBE, UNSUBSCRIBE or PINGREQ. It returns for how long the broker must
// not read from the client to enforce the rate.
func (b *Bounds) Request() (wait time.Duration) {
	if b.requests == nil {
		return 0
	}
	return b.requests.take(time.Now(), 0)
}

// Wait returns for how long the broker must still not read from the client to enforce all its rates.
func (b *Bounds) Wait() time.Duration {
	now := time.Now()
	wait := max(b.publishes.wait(now), b.requests.wait(now), min(b.tenantLimiter().wait(now), b.place.unpaid(now)))
	for _, m := range b.shared {
		wait = max(wait, m.wait(now))
	}
	return wait
}
