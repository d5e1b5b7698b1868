package api

import (
	"crypto/sha256"
	"fmt"
	"net"
	"sync"
	"time"
)

// This file logs who reads payloads. Pages and charts ask again and again, so only the first request of a series is logged.

const (
	// seriesPause is how long a series of requests may pause.
	seriesPause = 5 * time.Minute
	// maxSeries is how many series are remembered. Those that are forgotten are logged again.
	maxSeries = 1024
)

// logRead logs a request for payloads, unless it continues a series. what are keys and values that say what is read.
func (r *request) logRead(err error, what ...any) {
	if !r.continuesSeries(err, what) {
		r.logChange(err, what...)
	}
}

// logPagedRead is logRead, but logs each first page. A cursor does not prove that there was one, because anybody can write it.
func (r *request) logPagedRead(err error, what ...any) {
	if !r.continuesSeries(err, what) || r.query.Cursor == "" {
		r.logChange(err, what...)
	}
}

func (r *request) continuesSeries(err error, what []any) bool {
	host, _, _ := net.SplitHostPort(r.guard.sender(r.Request)) // a Unix socket has none
	line := fmt.Appendf(nil, "%q %q %t %t %q %q %t %q", r.tenant, r.token.Name, r.token.isUser(), r.token.isJWT(), host, r.URL.Path, err == nil, what)
	return r.guard.reads.note(sha256.Sum256(line), time.Now())
}

// readSeries remembers who has read what lately. Safe for concurrent use.
type readSeries struct {
	mu   sync.Mutex
	last map[[sha256.Size]byte]time.Time // by a hash, because topics can be long
}

// note records a request, and reports whether it continues a series.
func (s *readSeries) note(key [sha256.Size]byte, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.last[key]
	if s.last == nil || !known && len(s.last) >= maxSeries {
		s.last = map[[sha256.Size]byte]time.Time{}
	}
	s.last[key] = now
	return known && now.Sub(last) < seriesPause
}
