package backlog

import (
	"math/bits"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file takes records out of tails. Each leaves once: through receiveRecord if it was read, and otherwise through
// loseRecords or endTail. All methods here are for queues with a tail.

// Refill has the fields of shard.Refill.
type Refill struct {
	Client          string
	Spool, From, To uint64
	Messages, Bytes int
	End, Rewrites   uint64
}

// WantsRefill reports whether a head needs records of sealed parts, which only the leader can read.
func (st *Store) WantsRefill(h Handle) bool {
	t := h.tail()
	if t.spool.Parts() == 0 || st.IsFrozen() || h.HoldsTail {
		return false
	}
	_, _, low := st.headRoom(h)
	return low || t.wantsMore
}

// WantedRefill says which records, if WantsRefill.
func (st *Store) WantedRefill(h Handle) Refill {
	records := h.tail().spool
	messages, bytes, low := st.headRoom(h)
	if !low {
		messages, bytes = min(st.headLimit(h), int(st.refillShare())), st.tails.sizes.headBytes
	}
	return Refill{h.client(), records.ID(), records.Cursor(), records.SealedEnd(messages), messages, bytes, records.End(), records.Rewrites()}
}

// headRoom returns how much a head may get from its tail. low says that this is at least half of a full refill.
func (st *Store) headRoom(h Handle) (messages, bytes int, low bool) {
	most, mostBytes := min(st.headLimit(h), int(st.refillShare())), st.tails.sizes.headBytes
	sent, sentBytes := h.head.Sent()
	messages, bytes = most-(h.head.Len()-sent), mostBytes-(h.head.Bytes()-sentBytes)
	if t := h.tail(); t.cutBefore > 0 || t.overLimit || t.owed > 0 { // entries that stay must not hold up those that have to go
		values, valueBytes := h.head.UnsentValues()
		messages, bytes = messages+values, bytes+valueBytes
	}
	return messages, bytes, 2*messages >= most && 2*bytes >= mostBytes
}

// Refill moves records to a head, whatever the limits say: otherwise a full shard could not drain. Only records at the
// cursor are taken, so a repeated or late Refill does nothing.
func (st *Store) Refill(h Handle, c *shoalpb.Refill) {
	t := h.tail()
	if st.IsFrozen() || h.HoldsTail || c.From != t.spool.Cursor() || c.Rewrites != t.spool.Rewrites() {
		return
	}
	t.wantsMore = false
	for data, offset := c.Records, c.From; len(data) > 0 && offset == t.spool.Cursor() && t.spool.Parts() > 0; offset++ {
		r, rest, ok := t.spool.Take(data)
		if !ok {
			break
		}
		st.receiveRecord(h, offset, &r, uint64(len(data)-len(rest)))
		data = rest
	}
	st.trimFront(h)
	st.headRefilled(h)
}

// Skip gives up the sealed part that begins at an offset.
func (st *Store) Skip(h Handle, from uint64) {
	if st.IsFrozen() {
		return
	}
	if gone, ok := h.tail().spool.Remove(from); ok {
		st.loseRecords(h, gone, loss.Missing, "")
	}
}

// takeOpenRecord moves the oldest record to the head. The tail must have records, but no sealed part.
func (st *Store) takeOpenRecord(h Handle) {
	records := h.tail().spool
	offset, before := records.Cursor(), records.Bytes()
	r := records.TakeOpen()
	st.receiveRecord(h, offset, &r, before-records.Bytes())
}

// receiveRecord adds a record that has left the spool to the head, unless it has expired or is cut. length is that of its
// encoding. The caller must call headRefilled after the last one.
func (st *Store) receiveRecord(h Handle, offset uint64, r *spool.Record, length uint64) {
	t, alone := h.tail(), spool.Part{From: offset, To: offset + 1, Bytes: length}
	st.touch(h)
	if r.At >= t.cutBefore {
		t.cutBefore = 0
	}
	switch {
	case r.IsErased():
		(*removedRecords)(&t.marks.Removed).clear(offset, offset+1)
		h.skipNumbers(offset)
	case t.cutBefore > 0 && r.Flag&queue.Value == 0:
		st.loseRecords(h, alone, loss.Cut, "")
	case st.recordsExpired(h, r.Until()):
		st.loseRecords(h, alone, loss.Expired, "")
	default:
		if st.forgetRemoved(t, offset, offset+1) > 0 || st.divertRecord(h, r) {
			h.skipNumbers(offset)
		} else {
			st.noteRefilled(h, r, length)
			entry := st.entryOf(r)
			if st.pushHead(h, entry); entry.Body.Retain {
				st.report(h, Event{Kind: RetainedArrived, Ref: entry, From: offset})
			}
			h.skipNumbers(offset + 1)
		}
		st.tails.debt -= int64(length)
		st.countRecords(t)
	}
}

// entryOf stores the message of a record as a body.
func (st *Store) entryOf(r *spool.Record) queue.Ref {
	var b *body.Body
	return queue.Ref{Body: st.bodies.Use(&b, r.Message, r.At), From: r.From, Flag: r.Flag}
}

// recordsExpired is hasExpired for records that last until a time. Set-aside messages do not expire either.
func (st *Store) recordsExpired(h Handle, until uint64) bool {
	return until <= st.now.Clock && !h.Role.servesConnector()
}

// headRefilled must follow when records have left a tail.
func (st *Store) headRefilled(h Handle) {
	st.touch(h)
	st.followCursor(h)
	st.Advance(h, 0)
	h.touched |= unknown
}

// loseRecords counts records that have left the spool and will not reach the head. limit is that of Loss.
func (st *Store) loseRecords(h Handle, gone spool.Part, reason loss.Reason, limit shoalpb.Limit) {
	t := h.tail()
	st.touch(h)
	if denied := t.marks.DeniedBytes; denied > 0 { // which of them were denied is not known
		high, low := bits.Mul64(denied, t.spool.Bytes())
		t.marks.DeniedBytes, _ = bits.Div64(high, low, max(t.spool.Bytes()+gone.Bytes, 1))
	}
	n := quota.Free(gone.Len(), uint64(st.forgetRemoved(t, gone.From, gone.To)))
	h.skipNumbers(gone.From)
	st.report(h, Event{Kind: RecordsGone, Loss: Loss{Reason: reason}, From: gone.From, To: gone.To})
	st.followCursor(h)
	st.lose(h, Loss{Reason: reason, Count: n, Limit: limit})
	st.tails.debt -= int64(gone.Bytes)
	t.owed = max(t.owed-int(n), 0)
	st.countRecords(t)
}

// trimFront removes the oldest messages that have to go, as far as it can without reading a record.
func (st *Store) trimFront(h Handle) {
	t := h.tail()
	for {
		for t.len() > 0 {
			if front := t.spool.Front(); front.MaxAt < t.cutBefore {
				st.loseRecords(h, t.spool.RemoveFront(), loss.Cut, "")
			} else if st.recordsExpired(h, front.Until) {
				st.loseRecords(h, t.spool.RemoveFront(), loss.Expired, "")
			} else {
				break
			}
		}
		if !st.dropExcess(h) {
			break
		}
	}
	if t.cutBefore > 0 && (t.len() == 0 || t.spool.Front().MinAt >= t.cutBefore) {
		st.touch(h)
		t.cutBefore = 0
	}
}
