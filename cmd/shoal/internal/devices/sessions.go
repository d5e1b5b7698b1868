package devices

import (
	"context"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/report"
)

// leftoverPrefix begins the sessions in which shards keep the backlog of a Shared Subscription's former members.
const leftoverPrefix = "$leftover/"

// sessionScan is the search for offline sessions that have no record: those from a backup, from a
// version without this table, or from the last seconds before a crash.
type sessionScan struct {
	turn    turn // guards the fields below
	cursor  string
	hasGaps bool // a shard did not answer
	read    int  // sessions in the present search
	dueAt   time.Time
}

// addSessions continues the search, and reports whether it is complete.
func (r *Registry) addSessions(parent context.Context) bool {
	ctx, cancel := context.WithTimeout(parent, sessionScanTimeout)
	defer cancel()
	s := &r.sessions
	if s.turn.take(ctx) != nil {
		return false
	}
	defer s.turn.release()
	for !time.Now().Before(s.dueAt) {
		page, err := r.config.Cluster.Sessions(ctx, report.SessionQuery{Away: true, Cursor: s.cursor, Limit: scanEntries})
		if err != nil {
			return false
		}
		r.addUnknown(page.Items)
		if s.cursor == "" {
			s.read = 0
		}
		s.read += len(page.Items)
		s.hasGaps = s.hasGaps && s.cursor != "" || len(page.Missing) > 0
		if s.cursor = page.Next; s.cursor == "" {
			if s.hasGaps {
				return false
			}
			s.dueAt = time.Now().Add(max(sessionScanInterval, time.Duration(s.read)*scanPausePerSession))
		}
	}
	return true
}

func (r *Registry) addUnknown(sessions []report.Session) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range sessions {
		t, key := r.table, clientKind+s.Client
		if !s.Durable || session.IsConnector(s.Client) || strings.HasPrefix(s.Client, leftoverPrefix) || t.find(key) != nil {
			continue
		}
		if t.bytes >= t.maxBytes { // a trim would only make room for what the last one has removed
			t.overflowed = now
			return
		}
		t.update(t.ensure(key), local, now, func(x *record) {
			x.see(now-int64(s.AwaySeconds), now)
			x.connection.durable = true
		})
	}
}
