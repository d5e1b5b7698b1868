package api

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// maxUnauthenticatedConns limits the open connections that have made no authenticated request. Probes and
// Prometheus need a few, for a moment each.
const maxUnauthenticatedConns = 256

// connLimiter limits unauthenticated connections. Probes and /metrics need no token, so anybody can open
// connections and keep them. Above the limit the oldest one is closed, so that a probe always gets
// its answer. If all connections are limited, authenticated ones may use half of that limit;
// further ones count as unauthenticated. It is safe for concurrent use.
type connLimiter struct {
	mu              sync.Mutex
	unauthenticated list.List // holds net.Conn values, the oldest first
	elements        map[net.Conn]*list.Element
	authenticated   map[net.Conn]bool
	limit           int // maximum number of connections of both kinds together; 0 for no limit
}

// LimitConnections limits the open connections of the server, and so its file descriptors; 0 means
// no limit. New connections above the limit close old ones.
func (s *Server) LimitConnections(limit int) {
	c := &s.guard.conns
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
}

// connKey is the key of a request's net.Conn in its context.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// onStateChange is http.Server.ConnState.
func (s *connLimiter) onStateChange(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		for _, old := range s.add(c) {
			if tlsConn, ok := old.(*tls.Conn); ok {
				old = tlsConn.NetConn() // skip close_notify, which could block on a slow client
			}
			old.Close()
		}
	case http.StateClosed, http.StateHijacked:
		s.remove(c)
	}
}

// add counts a connection. It returns those to close.
func (s *connLimiter) add(c net.Conn) (oldest []net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.elements == nil {
		s.elements, s.authenticated = make(map[net.Conn]*list.Element), make(map[net.Conn]bool)
	}
	s.elements[c] = s.unauthenticated.PushBack(c)
	room := maxUnauthenticatedConns
	if s.limit > 0 {
		for old := range s.authenticated { // there are too many only after the limit was lowered
			if len(s.authenticated) <= s.limit/2 {
				break
			}
			delete(s.authenticated, old)
			oldest = append(oldest, old)
		}
		room = min(room, s.limit-len(s.authenticated))
	}
	for s.unauthenticated.Len() > room {
		old := s.unauthenticated.Front().Value.(net.Conn)
		s.removeUnauthenticated(old)
		oldest = append(oldest, old)
	}
	return oldest
}

// remove forgets a closed connection.
func (s *connLimiter) remove(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeUnauthenticated(c)
	delete(s.authenticated, c)
}

// removeUnauthenticated is called with mu held.
func (s *connLimiter) removeUnauthenticated(c net.Conn) {
	if e := s.elements[c]; e != nil {
		s.unauthenticated.Remove(e)
		delete(s.elements, c)
	}
}

// markAuthenticated counts the connection of r as authenticated, if there is room for it.
func (s *connLimiter) markAuthenticated(r *http.Request) {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.elements[c] != nil && (s.limit == 0 || len(s.authenticated) < s.limit/2) {
		s.removeUnauthenticated(c)
		s.authenticated[c] = true
	}
}
