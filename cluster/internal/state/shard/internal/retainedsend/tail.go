package retainedsend

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
)

// Pages queue behind the tail like all messages, so no older value follows them. But a tail loses whole parts unread, and cannot
// spare the retained messages in them. So a send remembers the range of records that it relies on. It lasts until these have
// reached the head, and starts again if one is lost.

// recordNumbers is added to the offset of a record to name its message in live.Topics. Bodies have lower numbers.
const recordNumbers = 1 << 63

// BodyNumber returns the number of the message that has just entered q. b is its body, unless it became a record.
func BodyNumber(q *backlog.Queue, b *body.Body) uint64 {
	if q.HasTail() {
		return recordNumbers + q.TailEnd() - 1
	}
	return b.Seq
}

// NoteForced must follow each message of p that was queued whatever the limits say, because it may have become a record.
func (p *Page) NoteForced(q *backlog.Queue) { p.send.relyOnNewest(q) }

// relyOnNewest must be called when q has got a message that r will not bring again.
func (r *send) relyOnNewest(q *backlog.Queue) {
	if q.TailLen() == 0 {
		return
	}
	if r.tailTo == 0 {
		r.tailFrom = q.TailEnd() - 1
	}
	r.tailTo = q.TailEnd()
}

// awaitsTail reports whether r has queued everything, and lasts only because of its records.
func (r *send) awaitsTail() bool {
	return r.tailTo != 0 && r.group == OwedTopics && !r.live.OwesAny()
}

// NoteArrived says that the record at an offset has entered the head, with the body b.
func (x *State) NoteArrived(offset uint64, b *body.Body) {
	for _, r := range x.list() {
		r.live.Renumber(recordNumbers+offset, b.Seq)
	}
}

// NoteCursor says that the tail has no records below an offset, and reports whether that has ended the session's last send.
// The caller has touched the session.
func (t *Store) NoteCursor(x *State, offset uint64) (wasLast bool) {
	var done map[string]bool
	for _, r := range x.list() {
		if r.tailTo == 0 || r.tailTo > offset {
			continue
		}
		if r.awaitsTail() {
			if done == nil {
				done = map[string]bool{}
			}
			done[r.sub.Row.Filter] = true
		}
		r.tailFrom, r.tailTo = 0, 0
		r.live.UnnumberFrom(recordNumbers) // they have expired, and the next tail has the same offsets
	}
	return done != nil && t.End(x, func(filter string) bool { return done[filter] })
}

// NoteRecordsLost restarts the sends that rely on the records from <= n < to, which will not reach the head. Expired ones do not
// count: the retained messages have expired with them. The caller has touched the session.
func (t *Store) NoteRecordsLost(s Session, from, to uint64, expired bool) {
	for i, r := range s.State.list() {
		if !expired && r.tailFrom < to && from < r.tailTo {
			t.lastID++
			again := newSend(s, t.lastID, AllRegisters, r.established)
			s.State.sends[i], again.sub, again.live = again, r.sub, r.live.Anew()
			t.charge(s.State, again.live.Bytes()-r.live.Bytes())
		} else if r.nextSeq > s.Queue.NextSeq() {
			r.nextSeq -= min(to-from, r.nextSeq-s.Queue.NextSeq())
		}
	}
}
