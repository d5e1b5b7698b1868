package admission

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/access"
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

	received, receivedBytes, limitedBytes, sent, sentBytes, waits atomic.Uint64

	mu sync.Mutex
	// clients is as in user.
	clients                   map[string]int
	maxConnections, elsewhere int
}

// TenantCounts are the figures of a Tenant. All but Connections only grow.
type TenantCounts struct {
	Connections uint64
	// The bytes are those of payloads. LimitedBytes are those that count for the rate.
	Received, ReceivedBytes, LimitedBytes, Sent, SentBytes uint64
	// Waits is how often a publisher has exceeded a rate.
	Waits uint64
}

// Counts returns the present figures.
func (t *Tenant) Counts() TenantCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return TenantCounts{uint64(len(t.clients)), t.received.Load(), t.receivedBytes.Load(), t.limitedBytes.Load(), t.sent.Load(), t.sentBytes.Load(), t.waits.Load()}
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

// Publish counts a PUBLISH, of which limitedBytes count for the rate. It returns for how long the broker must not read from
// the client.
func (t *Tenant) Publish(payloadBytes, limitedBytes int) (wait time.Duration) {
	t.received.Add(1)
	t.receivedBytes.Add(uint64(payloadBytes))
	t.limitedBytes.Add(uint64(limitedBytes))
	if m := t.limiter.Load(); m != nil {
		if wait = m.take(time.Now(), limitedBytes); wait > 0 {
			t.waits.Add(1)
		}
	}
	return wait
}

// CountSent counts PUBLISH packets for the tenant's clients.
func (t *Tenant) CountSent(packets, payloadBytes int) {
	t.sent.Add(uint64(packets))
	t.sentBytes.Add(uint64(payloadBytes))
}

// tenantPlace is the place of one connection in its Tenant, whose mu guards isCounted.
type tenantPlace struct {
	tenant    *Tenant
	isCounted bool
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
