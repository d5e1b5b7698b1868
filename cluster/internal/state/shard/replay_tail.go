package shard

import "github.com/shoalmq/shoal/cluster/internal/state/shard/body"

// The pages of a replay queue behind the tail like all messages, so no older value follows them. But a tail loses whole
// parts unread, and cannot spare the retained messages in them. So a replay remembers the range of records that it relies
// on. It lasts until these have reached the head, and starts again if one is lost.

// recordNumbers is added to the offset of a record to name its message in live.Topics. Bodies have lower numbers.
const recordNumbers = 1 << 63

// bodyNumber returns the number of the message that s has just queued. b is its body, unless it became a record.
func (s *session) bodyNumber(b *body.Body) uint64 {
	if s.queue.HasTail() {
		return recordNumbers + s.queue.TailEnd() - 1
	}
	return b.Seq
}

// relyOnNewest must be called when s has queued a message that r will not bring again.
func (r *replay) relyOnNewest(s *session) {
	if s.queue.TailLen() == 0 {
		return
	}
	if r.tailTo == 0 {
		r.tailFrom = s.queue.TailEnd() - 1
	}
	r.tailTo = s.queue.TailEnd()
}

// awaitsTail reports whether r has queued everything, and lasts only because of its records.
func (r *replay) awaitsTail() bool {
	return r.tailTo != 0 && r.group == OwedTopics && !r.live.OwesAny()
}

// renumberLive tells the replays of s that the record at an offset has entered the head, with the body b.
func (s *session) renumberLive(offset uint64, b *body.Body) {
	for _, r := range s.replays() {
		r.live.Renumber(recordNumbers+offset, b.Seq)
	}
}

// releaseReplays tells the replays of s that its tail has no records below an offset. The caller has touched s.
func (m *machine) releaseReplays(s *session, offset uint64) {
	var done map[*subscription]bool
	for _, r := range s.replays() {
		if r.tailTo == 0 || r.tailTo > offset {
			continue
		}
		if r.awaitsTail() {
			if done == nil {
				done = map[*subscription]bool{}
			}
			done[r.sub] = true
		}
		r.tailFrom, r.tailTo = 0, 0
		r.live.UnnumberFrom(recordNumbers) // they have expired, and the next tail has the same offsets
	}
	if done != nil {
		m.endReplays(s, func(sub *subscription) bool { return done[sub] })
	}
}

// noteRecordsLost restarts the replays of s that rely on the records from <= n < to, which will not reach the head. Expired ones do not
// count: the retained messages have expired with them. The caller has touched s.
func (m *machine) noteRecordsLost(s *session, from, to uint64, expired bool) {
	for i, r := range s.replays() {
		if !expired && r.tailFrom < to && from < r.tailTo {
			again := m.newReplay(s, r.sub, AllRegisters, r.established)
			s.extra.replays[i], again.live = again, r.live.Anew()
			m.quotas.CountNoted(m.payerOf(s), again.live.Bytes()-r.live.Bytes())
		} else if r.nextSeq > s.queue.NextSeq() {
			r.nextSeq -= min(to-from, r.nextSeq-s.queue.NextSeq())
		}
	}
}
