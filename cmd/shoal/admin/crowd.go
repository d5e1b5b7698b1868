package admin

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// maxStrangers is how many connections may be open on which nobody has shown a token. Probes and
// Prometheus need a few, for a moment each.
const maxStrangers = 256

// crowd bounds the connections of strangers: probes and /metrics need no token, so anybody can
// open connections, and keep them. If there are too many, the oldest is closed: so a probe always
// gets its answer. With a limit for all connections, half of it is for those that are known; further
// ones count as strangers. Safe for concurrent use.
type crowd struct {
	mu    sync.Mutex
	order list.List // of net.Conn, the oldest first
	at    map[net.Conn]*list.Element
	known map[net.Conn]bool
	limit int // of strangers and known connections together; 0 for none
}

// LimitConnections limits the open connections of the server, and so its file descriptors; 0 means
// no limit. New connections above the limit close old ones.
func (s *Server) LimitConnections(most int) {
	c := &s.guard.crowd
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = most
}

// connKey is the key of a request's net.Conn in its context.
type connKey struct{}

func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// changed is http.Server.ConnState.
func (s *crowd) changed(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		for _, old := range s.enter(c) {
			if over, ok := old.(*tls.Conn); ok {
				old = over.NetConn() // without a farewell, for which the client might let us wait
			}
			old.Close()
		}
	case http.StateClosed, http.StateHijacked:
		s.leave(c)
	}
}

// enter counts a connection. It returns those to close.
func (s *crowd) enter(c net.Conn) (oldest []net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil {
		s.at, s.known = make(map[net.Conn]*list.Element), make(map[net.Conn]bool)
	}
	s.at[c] = s.order.PushBack(c)
	room := maxStrangers
	if s.limit > 0 {
		for old := range s.known { // there are too many only after the limit was lowered
			if len(s.known) <= s.limit/2 {
				break
			}
			delete(s.known, old)
			oldest = append(oldest, old)
		}
		room = min(room, s.limit-len(s.known))
	}
	for s.order.Len() > room {
		old := s.order.Front().Value.(net.Conn)
		s.forgetStranger(old)
		oldest = append(oldest, old)
	}
	return oldest
}

// leave no longer counts a connection that is closed.
func (s *crowd) leave(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetStranger(c)
	delete(s.known, c)
}

// forgetStranger is called with mu held.
func (s *crowd) forgetStranger(c net.Conn) {
	if e := s.at[c]; e != nil {
		s.order.Remove(e)
		delete(s.at, c)
	}
}

// know says that a request has come from somebody who may use the API.
func (s *crowd) know(r *http.Request) {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at[c] != nil && (s.limit == 0 || len(s.known) < s.limit/2) {
		s.forgetStranger(c)
		s.known[c] = true
	}
}
