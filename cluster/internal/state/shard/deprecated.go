package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Types that have moved to package statefile.
type (
	// Deprecated: Use [statefile.Checkpoint].
	Checkpoint = statefile.Checkpoint
	// Deprecated: Use [statefile.Rows].
	Rows = statefile.Rows
)

// Former returns the former owners of the session, and whether conn owns it.
//
// Deprecated: Read OpenAnswer.Former in the answer to the Open command.
func (m *machine) Former(client string, conn uint64) (former []*shoalpb.Owner, owner bool) {
	s := m.sessions.owned(client, conn)
	if s == nil {
		return nil, false
	}
	return s.formerOwners(), true
}

// OldestQueued is LongestWait by a look at all sessions. If more is set, call it again with place as after.
//
// Deprecated: Use LongestWait.
func (m *machine) OldestQueued(after string, now uint64) (age uint64, place string, more bool) {
	place, more = m.sessions.page(after, func(s *session) {
		if s != m.sessions.loading {
			age = max(age, now-min(now, s.waitingSince()))
		}
	})
	return age, place, more
}

// QueueLevels visits what Survey.Level gets, but of all sessions. If more is set, call it again with place as after.
//
// Deprecated: Use SurveyQueues.
func (m *machine) QueueLevels(after string, yield func(QueueLevel)) (place string, more bool) {
	return m.sessions.page(after, func(s *session) {
		if q, ok := m.queueLevel(s); ok {
			yield(q)
		}
	})
}

// Standstills visits what Survey.Standstill gets. If more is set, call it again with place as after.
//
// Deprecated: Use SurveyQueues.
func (m *machine) Standstills(after string, now uint64, yield func(Standstill)) (place string, more bool) {
	return m.sessions.page(after, func(s *session) {
		if x, found := s.standstill(now); found && m.reportsStandstill(s, x, now) {
			yield(x)
		}
	})
}

// page visits up to sessionScan sessions that follow after.
func (t *sessionTable) page(after string, visit func(*session)) (place string, more bool) {
	left := sessionScan
	t.sorted.From(after, func(s *session) bool {
		if more = left == 0; !more && s.client != after {
			left, place = left-1, s.client
			visit(s)
		}
		return !more
	})
	return place, more
}
