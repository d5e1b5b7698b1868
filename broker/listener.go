package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/transport"
)

// Listener accepts clients, and has the settings that apply to them. A field that is zero means the
// value in Config.
type Listener struct {
	net.Listener
	// Name names the listener in logs, metrics and rules; its address by default.
	Name string
	// AllowAnonymous admits clients without User Name, Password and certificate. nil means
	// the value in Config.
	AllowAnonymous *bool
	// Authenticator, Enhanced and Authorizer replace those of Config.
	Authenticator access.Authenticator
	Enhanced      access.EnhancedAuthenticator
	Authorizer    access.Authorizer
	// ClientIDs says where the Client Identifiers of its clients come from.
	ClientIDs ClientIDs
	// Tenant, if not empty, is the tenant of all its clients.
	Tenant string
	// Unannounced: clients of this listener are not told Config.Elsewhere, because that
	// is the address of another kind of listener.
	Unannounced bool
	// Limits apply to this listener only.
	Limits admission.ListenerLimits
}

// ClientIDs says where Client Identifiers come from.
type ClientIDs int

const (
	// AnyClientID lets the client choose, and assigns a Client Identifier if it sends none.
	AnyClientID ClientIDs = iota
	// RequiredClientID refuses a client that sends none.
	RequiredClientID
	// UsernameAsClientID replaces the Client Identifier by the authenticated user name, and
	// refuses clients that have none.
	UsernameAsClientID
)

// choose returns the Client Identifier of a client that has sent one. who is nil for an anonymous client.
func (ids ClientIDs) choose(sent string, who *access.Identity) (string, error) {
	switch {
	case ids == UsernameAsClientID && (who == nil || who.Username == ""):
		return "", fmt.Errorf("%w without a user name", access.ErrNotAuthorized)
	case ids == UsernameAsClientID:
		return who.Username, nil
	case who != nil && who.ClientID != "":
		return who.ClientID, nil
	}
	return sent, nil
}

// listener is a Listener that is served, with Config's values filled in for empty fields. Its
// fields do not change; limits and counts may be used from any goroutine.
type listener struct {
	acceptor    net.Listener
	name        string
	tenant      string
	unannounced bool
	clientIDs   ClientIDs
	policy      admission.Policy
	limits      *admission.Listener
	counts      *listenerCounts
}

// newListener returns l with the values of Config in its empty fields.
func (b *Broker) newListener(l *Listener) *listener {
	c := &b.config
	full := &listener{
		acceptor: l.Listener, name: l.Name, tenant: l.Tenant, unannounced: l.Unannounced, clientIDs: l.ClientIDs,
		policy: admission.Policy{AllowAnonymous: c.AllowAnonymous, Authenticator: l.Authenticator, Enhanced: l.Enhanced, Authorizer: l.Authorizer},
		limits: b.admission.Config().NewListener(&l.Limits),
	}
	if full.name == "" && l.Listener != nil {
		full.name = l.Addr().String()
	}
	if l.AllowAnonymous != nil {
		full.policy.AllowAnonymous = *l.AllowAnonymous
	}
	setDefault(&full.policy.Authenticator, c.Authenticator)
	setDefault(&full.policy.Enhanced, c.Enhanced)
	setDefault(&full.policy.Authorizer, c.Authorizer)
	full.counts = b.metrics.listeners.of(full.name)
	return full
}

// accept returns the next connection.
func (l *listener) accept() (transport.Incoming, error) {
	if s, ok := l.acceptor.(interface {
		AcceptSocket() (int, netip.AddrPort, error)
	}); ok {
		fd, from, err := s.AcceptSocket()
		if err == nil {
			return &transport.Socket{FD: fd, From: from}, nil
		}
		if !errors.Is(err, errors.ErrUnsupported) {
			return nil, err
		}
	}
	return l.acceptor.Accept()
}

// Serve accepts connections from a Listener until ctx ends or the Broker closes. Then it
// closes the Listener and returns nil. It can be called for several listeners. Connections
// stay open after Serve has returned: Close ends them.
func (b *Broker) Serve(ctx context.Context, at *Listener) error {
	l, pace := b.newListener(at), b.admission.Pace
	if err := b.addListener(l); err != nil {
		l.acceptor.Close()
		return err
	}
	defer b.active.Done()
	defer b.removeListener(l)
	stop := context.AfterFunc(ctx, func() { l.acceptor.Close() })
	defer stop()
	for {
		if !pace.Wait(ctx, b.ctx.Done()) || !l.limits.Pace.Wait(ctx, b.ctx.Done()) {
			return nil
		}
		nc, err := l.accept()
		if err == nil {
			if b.isBanned(nc) {
				nc.Close()
				pace.GiveBack()
				l.limits.Pace.GiveBack()
				continue
			}
			if !b.awaitDescriptor(ctx) {
				nc.Close()
				return nil
			}
			if pace.Accepted() {
				b.tasks.Go(func() { pace.Probe(b.done, b.metrics.acksAbove) })
			}
			b.startConn(l, nc)
			continue
		}
		if ctx.Err() != nil || b.isClosing() {
			return nil
		}
		if !isTemporary(err) {
			return fmt.Errorf("accept MQTT connection: %w", err)
		}
		b.log.Warn("cannot accept an MQTT connection", "error", err)
		select {
		case <-time.After(acceptBackoff):
		case <-ctx.Done():
		case <-b.done:
		}
	}
}

// isBanned reports whether a connection that was just accepted comes from a banned address.
// The address of a client behind a proxy is known only later: Handshaker.Handshake checks it
// then.
func (b *Broker) isBanned(nc transport.Incoming) bool {
	if h, ok := nc.(access.Handshaker); ok && h.Proxied() {
		return false
	}
	return b.admission.AdmitAddress(nc.RemoteAddr(), b.canServeAll) != nil
}

// isTemporary reports whether Accept may succeed again: it failed because file descriptors or
// memory ran out, or because the client gave up. Other errors mean that the listener is
// closed.
func isTemporary(err error) bool {
	for _, e := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.ECONNABORTED} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// addListener registers a listener and starts the broker with the first one.
func (b *Broker) addListener(l *listener) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing {
		return ErrClosed
	}
	if !b.started {
		b.started = true
		b.hub.Start()
		b.tasks.Go(b.sweep)
		b.tasks.Go(func() { b.gateRetries.run(b.done) })
		b.tasks.Go(func() { b.slowdowns.run(b.cluster, b.closeFurthestBehind, b.done) })
		if b.sys.IsOn() {
			b.tasks.Go(func() { b.sys.Run(b.ctx) })
		}
		if b.memory.Limit() > 0 {
			b.tasks.Go(func() { b.memory.Run(b.done) })
		}
	}
	b.listeners[l] = struct{}{}
	l.limits.SetClient(&b.admission.Config().Client) // SetLimits may have been called meanwhile
	b.active.Add(1)
	return nil
}

func (b *Broker) removeListener(l *listener) {
	b.mu.Lock()
	delete(b.listeners, l)
	b.mu.Unlock()
	l.acceptor.Close()
}

// startConn starts a client on a connection that a listener has accepted.
func (b *Broker) startConn(l *listener, nc transport.Incoming) {
	if !b.reserveConn() {
		nc.Close()
		return
	}
	c := newConn(b, l)
	l.counts.connections.Add(1)
	if err := c.io.Open(b.hub, c, nc); err != nil {
		b.log.Warn("cannot accept an MQTT connection", "error", err)
		nc.Close()
		b.removeConn(c)
		return
	}
	a, _ := nc.(access.Handshaker)
	c.addMemory(memory.Connections, connectionBytes)
	if a != nil {
		c.setMemory(memory.Transports, a.Held())
	}
	b.mu.Lock()
	b.conns = append(b.conns, c)
	c.index = int32(len(b.conns))
	closing := b.closing
	b.mu.Unlock()
	if oldest, tooMany := b.halfOpen.Enter(c); tooMany {
		oldest.evictHalfOpen("too many connections have not finished CONNECT or AUTH, and this is the oldest")
	}
	c.start(a)
	if closing { // Close listed the clients before this one was added
		c.abort("server is shutting down")
	}
}

// reserveConn counts a new connection, or returns false if there are too many.
func (b *Broker) reserveConn() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := int64(b.config.MaxConnections)
	if b.closing || limit > 0 && b.metrics.connections.Load() >= limit {
		b.metrics.refused.Add(1)
		return false
	}
	b.active.Add(1)
	b.metrics.connections.Add(1)
	b.metrics.accepted.Add(1)
	return true
}

// removeConn removes a connection from all counts and from the list of clients.
func (b *Broker) removeConn(c *conn) {
	if a := c.accepted; a != nil {
		b.admission.Leave(c.listener.limits, a.bounds.Load(), a.clientID)
	}
	b.mu.Lock()
	if c.index > 0 {
		last := len(b.conns) - 1
		moved := b.conns[last]
		b.conns[c.index-1], moved.index = moved, c.index
		b.conns[last], b.conns = nil, b.conns[:last]
	}
	b.mu.Unlock()
	c.listener.counts.connections.Add(-1)
	b.metrics.connections.Add(-1)
	b.active.Done()
}
