package admission

import (
	"sync"
	"sync/atomic"
	"time"
)

// ListenerLimits are the limits of one listener.
type ListenerLimits struct {
	Quota
	// ConnectRate is how many connections are accepted per second at most; others wait in the
	// backlog. 0 means that only the node's limit applies.
	ConnectRate float64
	// Each has the limits of each of its clients.
	Each Limits
}

// Listener counts the clients of one listener and holds their limits. bounds is atomic, mu
// guards clients; the other fields do not change.
type Listener struct {
	// Pace is nil for a listener without its own rate.
	Pace *Pace
	each Limits // limits of each client; Config.Client applies where they are zero
	// bounds is replaced as a whole: see Bounds.
	bounds atomic.Pointer[Bounds]

	maxConnections int
	mu             sync.Mutex
	// clients counts the connections by Client Identifier: a client that takes over its own
	// session does not count twice. It is nil if there is no limit.
	clients map[string]int
}

// NewListener returns the Listener for these limits. c must have its defaults.
func (c *Config) NewListener(l *ListenerLimits) *Listener {
	out := &Listener{each: l.Each, maxConnections: l.MaxConnections}
	if l.MaxConnections > 0 {
		out.clients = make(map[string]int)
	}
	b := &Bounds{}
	if m := l.newRateLimiter(); m != nil {
		b.shared = []*rateLimiter{m}
	}
	out.bounds.Store(b)
	out.SetClient(&c.Client)
	if l.ConnectRate > 0 {
		out.Pace = NewPace(l.ConnectRate, time.Now())
	}
	return out
}

// Bounds apply to connections until they have sent CONNECT. After that they apply to clients
// whose user has no limits.
func (l *Listener) Bounds() *Bounds { return l.bounds.Load() }

// SetClient replaces the limits of every client (Config.Client) for the next connections.
func (l *Listener) SetClient(client *Limits) {
	l.bounds.Store(&Bounds{Limits: client.overriddenBy(&l.each).withQueueLimits(), shared: l.Bounds().shared, ofAll: client})
}

// enter counts a connection of a client. It returns false if the listener has as many clients
// as it may.
func (l *Listener) enter(client string) bool {
	if l.clients == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.clients) >= l.maxConnections && l.clients[client] == 0 {
		return false
	}
	l.clients[client]++
	return true
}

// leave undoes enter.
func (l *Listener) leave(client string) {
	if l.clients == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.clients[client]--; l.clients[client] == 0 {
		delete(l.clients, client)
	}
}
