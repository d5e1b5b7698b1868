package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/tokenbucket"
)

// Tenants finds the Tenant of a client that has a Namespace. It is safe for concurrent use, and does not block.
type Tenants interface {
	Account(*access.Identity) *Tenant
}

// Tenant counts what a tenant's clients do on this node, and enforces its totals for connections and rates. Its holder
// tells it what they do on the other nodes. The zero value has no limits. Safe for concurrent use.
type Tenant struct {
	// limiter has the whole rate, and is also charged for what other nodes let through. It is nil for none.
	limiter atomic.Pointer[rateLimiter]

	received, receivedBytes, limited, limitedBytes, sent, sentBytes, waits atomic.Uint64

	mu sync.Mutex
	// clients is as in user.
	clients                   map[string]int
	maxConnections, elsewhere int
}

// TenantCounts are the figures of a Tenant. All but Connections only grow.
type TenantCounts struct {
	Connections uint64
	// The bytes are those of payloads. Limited and LimitedBytes count only while their rate is set, so that a new rate
	// is not charged for earlier messages.
	Received, ReceivedBytes, Limited, LimitedBytes, Sent, SentBytes uint64
	// Waits is how often a publisher has exceeded a rate.
	Waits uint64
}

// Counts returns the present figures.
func (t *Tenant) Counts() TenantCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return TenantCounts{
		uint64(len(t.clients)), t.received.Load(), t.receivedBytes.Load(), t.limited.Load(), t.limitedBytes.Load(), t.sent.Load(), t.sentBytes.Load(), t.waits.Load(),
	}
}

// SetQuota replaces the totals. If it returns true, clients may be waiting under a former rate: see Bounds.Wait.
func (t *Tenant) SetQuota(q Quota) (hasOutdatedWaits bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.maxConnections = q.MaxConnections
	former := t.limiter.Load()
	next := former.withRates(q.PublishRate, q.PublishBytesRate)
	t.limiter.Store(next)
	return next != former && former.wait(time.Now()) > 0
}

// SetElsewhere says how many connections the tenant has on other nodes.
func (t *Tenant) SetElsewhere(connections int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.elsewhere = connections
}

// ChargeElsewhere counts publishes at another node against the rates.
func (t *Tenant) ChargeElsewhere(packets, bytes uint64) {
	if m := t.limiter.Load(); m != nil {
		m.takeMany(time.Now(), float64(packets), float64(bytes))
	}
}

// PublishInTenant counts a PUBLISH for the connection's tenant, if it has one. limitedBytes count for the rate. It returns for how
// long the broker must not read from the client.
func (b *Bounds) PublishInTenant(payloadBytes, limitedBytes int) (wait time.Duration) {
	t := b.Tenant()
	if t == nil {
		return 0
	}
	t.received.Add(1)
	t.receivedBytes.Add(uint64(payloadBytes))
	m := t.limiter.Load()
	if m == nil {
		return 0
	}
	if m.packets.Rate > 0 {
		t.limited.Add(1)
	}
	if m.bytes.Rate > 0 {
		t.limitedBytes.Add(uint64(limitedBytes))
	}
	if now := time.Now(); m.take(now, limitedBytes) > 0 {
		t.waits.Add(1)
		return b.place.charge(m, now, limitedBytes)
	}
	return 0
}

// CountSent counts PUBLISH packets for the tenant's clients.
func (t *Tenant) CountSent(packets, payloadBytes int) {
	t.sent.Add(uint64(packets))
	t.sentBytes.Add(uint64(payloadBytes))
}

// tenantPlace is the place of one connection in its Tenant, whose mu guards the other fields.
type tenantPlace struct {
	tenant    *Tenant
	isCounted bool
	// waitsUntil is when the connection has paid its part of the tenant's debt.
	waitsUntil time.Time
}

// charge returns the wait for a packet that has left m in debt. It lasts until the debt is paid, but no longer than the packet
// takes at the connection's share of the rate. So a client that sends little does not wait for one that sends much.
func (p *tenantPlace) charge(m *rateLimiter, now time.Time, size int) time.Duration {
	packets, bytes := m.buckets()
	t := p.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	shares := float64(len(t.clients) + t.elsewhere + 1) // the extra share pays the debt, even if all clients use theirs
	unpaid := max(p.waitsUntil.Sub(now), 0)
	waitFor := func(b tokenbucket.Bucket, cost float64) time.Duration {
		if b.Tokens >= 0 {
			return 0
		}
		share := tokenbucket.Bucket{Rate: b.Rate / shares}
		return min(b.Until(0), unpaid+share.Until(cost))
	}
	wait := max(waitFor(packets, 1), waitFor(bytes, float64(size)))
	p.waitsUntil = now.Add(wait)
	return wait
}

// unpaid returns what is left of the last wait that charge has returned. p may be nil.
func (p *tenantPlace) unpaid(now time.Time) time.Duration {
	if p == nil {
		return 0
	}
	p.tenant.mu.Lock()
	defer p.tenant.mu.Unlock()
	return max(p.waitsUntil.Sub(now), 0)
}

// enter counts the connection if there is room for it, or if mayExceed is set.
func (p *tenantPlace) enter(client string, mayExceed bool) {
	t := p.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	isFull := t.maxConnections > 0 && len(t.clients)+t.elsewhere >= t.maxConnections
	if p.isCounted || isFull && !mayExceed && t.clients[client] == 0 {
		return
	}
	if t.clients == nil {
		t.clients = map[string]int{}
	}
	t.clients[client]++
	p.isCounted = true
}

func (p *tenantPlace) leave(client string) {
	t := p.tenant
	t.mu.Lock()
	defer t.mu.Unlock()
	if !p.isCounted {
		return
	}
	p.isCounted = false
	if t.clients[client]--; t.clients[client] == 0 {
		delete(t.clients, client)
	}
}

// inTenant returns a copy of b for a new connection of a tenant's client.
func (b *Bounds) inTenant(t *Tenant, client string) *Bounds {
	own := *b
	own.place = &tenantPlace{tenant: t}
	own.place.enter(client, false)
	return &own
}

// Tenant returns that of the connection, nil for none.
func (b *Bounds) Tenant() *Tenant {
	if b.place == nil {
		return nil
	}
	return b.place.tenant
}

// IsBeyondTenant reports whether the connection's tenant had no room for it. It may then only replace a connection on another
// node, of which only its shard knows. If it does, call TakeOver.
func (b *Bounds) IsBeyondTenant() bool {
	if b.place == nil {
		return false
	}
	b.place.tenant.mu.Lock()
	defer b.place.tenant.mu.Unlock()
	return !b.place.isCounted
}

// TakeOver counts a connection for its tenant, if that has not happened yet.
func (b *Bounds) TakeOver(client string) {
	if b.place != nil {
		b.place.enter(client, true)
	}
}

// tenantLimiter returns nil for none.
func (b *Bounds) tenantLimiter() *rateLimiter {
	if b.place == nil {
		return nil
	}
	return b.place.tenant.limiter.Load()
}
