package shard

// This file counts the queued messages of Shared Subscriptions, for metrics.

// sharedScan limits the entries that one call of CountShares reads.
const sharedScan = 16 * sessionScan

// CountPlace is where CountShares goes on. The zero value is the beginning.
type CountPlace struct {
	client string
	seq    uint64
}

// CountShares calls add for the unacknowledged messages of Shared Subscriptions, with how many milliseconds they have been in
// their queue at the time now, and with 0 messages for each member. It reads a limited number of sessions and entries, because apply
// waits meanwhile. If more is set, call it again with next. isAvailable says that another member could get the messages, as
// redispatchEntry decides. That is assumed of a tail, which drops its expired messages as soon as a member asks for them.
func (m *machine) CountShares(from CountPlace, now uint64, add func(share string, messages int, ageMs uint64, isAvailable bool)) (next CountPlace, more bool) {
	if len(m.filters.shared)+m.hints.shares.Len() == 0 {
		return next, false
	}
	left := sharedScan
	m.sessions.sorted.From(from.client, func(s *session) bool {
		if next = (CountPlace{client: s.client}); s.client == from.client {
			next.seq = from.seq
		}
		if s == m.sessions.loading {
			return true
		}
		for seq, r := s.queue.Next(next.seq, true); ; seq, r = s.queue.Next(next.seq, true) {
			if more = left <= 0; more {
				return false
			}
			if r == nil {
				break
			}
			add(r.From.ShareName(), 1, r.Age(now), (seq > s.queue.SentHi() || r.Flag.QoS() == 1) && !r.Body.IsExpired(now))
			next.seq, left = seq+1, left-1
		}
		s.queue.CountTailShares(now, func(share string, messages int, ageMs uint64) { add(share, messages, ageMs, true) })
		for _, sub := range s.subs.shared() {
			add(sub.filter.name, 0, 0, true)
			left--
		}
		left -= sharedScan / sessionScan
		return true
	})
	return next, more
}
