package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file adds messages to queues, and decides what a full queue drops for them.
//
// The methods take b, a pointer to the stored body of the message. If *b is nil and the message enters a head, they make
// the body and set *b, so that other queues share it.

// Entry is a new message for one queue.
type Entry struct {
	// Message is nil if it was evicted from memory. It then has a body.
	Message *shoalpb.Message
	From    *queue.Origin
	Flag    queue.Flag
	// HeadOnly: it must not become a record, as when some replicas may not have the message in memory.
	HeadOnly bool
	// IsMoved: it has left another queue, and so no limit applies.
	IsMoved bool
	// IsEvent: it is a Will or a client's status, which nobody has been promised.
	IsEvent bool
	// late is queue.Ref.Late: see ForceHead.
	late uint32
}

func (e Entry) size(b *body.Body) int {
	if b != nil {
		return int(b.Size)
	}
	return body.ContentBytes(e.Message)
}

// Placement is what has become of a new message.
type Placement uint8

// The places of a new message.
const (
	Dropped  Placement = iota
	Rejected           // it was dropped, and its publisher must be told
	InHead
	InTail
)

// IsQueued reports whether the queue has the message.
func (p Placement) IsQueued() bool { return p >= InHead }

// Offer adds a message to a queue. If the queue is full, its policy decides which message is lost.
func (st *Store) Offer(h Handle, b **body.Body, e Entry) Placement {
	if st.rules.InheritsUntilEmpty { // a cut or an expiry may have emptied it
		st.EndInherited(h)
	}
	if e.IsMoved {
		return st.Force(h, b, e)
	}
	if h.isLight(e.Flag) {
		return st.offerLight(h, b, e)
	}
	if st.followRules(h); !e.HeadOnly && st.KnowsRules(h.Queue) && maySpare(e.Flag) && h.IsDenied(e.Message, e.From) {
		return st.offerSpare(h, b, e)
	}
	st.touch(h)
	st.expireForRoom(h, e.size(*b))
	st.repayLoan(h, e.size(*b))
	if st.tailFor(h, e); st.dropUnstoppable(h, e) {
		return Dropped
	}
	if h.tail() != nil {
		return st.offerRecord(h, b, e)
	}
	if st.headLacksDisk(h, 0) && !st.mayExceedDiskShare(h) {
		return st.Refuse(h, e.Message, shoalpb.LimitDisk)
	}
	size, heavy, had := e.size(*b), (&queue.Ref{From: e.From}).Heavy(), h.head.Len()
	credit, owes := st.creditFor(h, heavy)
	if !st.makeRoom(h, size, heavy, credit || st.keepsAll(h)) {
		return st.Refuse(h, e.Message, st.limitReached(h, size))
	}
	if owes && h.head.Len() == had {
		st.debt++
	}
	return st.push(h, nil, b, e)
}

// Force adds a message whatever the limits say.
func (st *Store) Force(h Handle, b **body.Body, e Entry) Placement {
	st.touch(h)
	return st.push(h, st.tailFor(h, e), b, e)
}

// Refuse loses a new message for which a queue has no room.
func (st *Store) Refuse(h Handle, message *shoalpb.Message, limit shoalpb.Limit) Placement {
	placement, reason := st.refusal(h.Queue)
	st.lose(h, Loss{Reason: reason, Count: 1, Limit: limit, Message: message})
	return placement
}

// AdmitQoS0 reports whether a message fits without pushing out another one, and otherwise loses it. Its publisher is not
// told, and does not wait for a queue that blocks.
func (st *Store) AdmitQoS0(h Handle, message *shoalpb.Message) bool {
	size := body.ContentBytes(message)
	if st.Fits(h, 1, size) {
		return true
	}
	limit := st.limitReached(h, size)
	if h.Role == Connector {
		limit = st.ownLimitReached(h, size)
	}
	st.lose(h, Loss{Reason: loss.QueueFull, Count: 1, Limit: limit, Message: message})
	return false
}

// Fits reports whether this many messages, of size bytes in total, fit into a queue without dropping any.
func (st *Store) Fits(h Handle, messages, size int) bool {
	return st.FitsOwnLimits(h, messages, size) && messages <= st.Room(h)
}

// FitsOwnLimits is Fits without the limits that queues share.
func (st *Store) FitsOwnLimits(h Handle, messages, size int) bool {
	l := st.Limits(h)
	return h.Len()+messages <= l.Messages && h.Bytes()+size <= l.Bytes
}

// push adds a message to the tail t, or to the head if t is nil.
func (st *Store) push(h Handle, t *tail, b **body.Body, e Entry) Placement {
	if st.rules.OriginsCount && e.From.IsLarge() {
		e.Flag |= queue.ManyIDs
	}
	if e.From.IsShared() {
		st.listShare(h, e.From.ShareName())
	}
	if !e.HeadOnly && h.IsDenied(e.Message, e.From) {
		e.Flag |= queue.Denied
	}
	if t != nil {
		st.appendRecord(h, spool.Record{Message: e.Message, At: st.now.Clock, WallUs: st.now.WallUs, Flag: e.Flag, From: e.From})
		return InTail
	}
	st.pushHead(h, queue.Ref{Body: st.bodies.Use(b, e.Message, st.now.Clock), From: e.From, Flag: e.Flag, Late: e.late})
	st.changes.Enqueued++
	st.Advance(h, 0)
	return InHead
}

// pushHead adds an entry to a head, and charges it. The caller has touched the session.
func (st *Store) pushHead(h Handle, r queue.Ref) {
	h.head.Push(st.pool, h.Row, r)
	h.noteExpiry(&r)
	st.chargeEntry(h, &r, 1)
}

// makeRoom makes room for a message of size bytes in a queue without a tail, as its policy says. It returns false if the new
// message must be dropped. heavy is the extra charge of the new entry (queue.Ref.Heavy). With credit, only the session's
// own limits count.
//
// Messages that may have been sent are never dropped: the client may still answer them, so their Packet Identifiers are not
// free. Nor are the retained messages for a new subscription. If the oldest unsent message has expired, it is dropped under
// any policy.
//
// For transient sessions, package broker makes this decision.
func (st *Store) makeRoom(h Handle, size, heavy int, credit bool) bool {
	if h.Blocks() { // publishers wait before their next message
		return st.memoryRoom(h) > 0 || st.mayExceedMemory(h)
	}
	l, queued := st.limitsFor(h, size), h.head.Len()
	// toFree is how many entries must be dropped for a heavy one.
	toFree := 0
	if !credit && st.memoryRoom(h) <= 0 { // an old entry must go for each new one
		if queued == 0 {
			return false
		}
		l.Messages = min(l.Messages, queued)
		if heavy > 0 {
			toFree = 1 + heavy
			if !h.canFree(toFree) {
				return false
			}
		}
	}
	if queued == 0 || queued < l.Messages && h.head.Bytes()+size <= l.Bytes {
		return size <= l.Bytes
	}
	mayDropUnsent := h.mayDropUnsent(l, size)
	for h.head.Len() > 0 && (h.head.Len() >= l.Messages || h.head.Bytes()+size > l.Bytes || toFree > 0) {
		seq, r := h.head.OldestUnsent()
		if r != nil && mayDropUnsent && !st.hasExpired(h, r) {
			seq, r = h.head.OldestDroppable()
		}
		if r == nil || !mayDropUnsent && !st.hasExpired(h, r) {
			return false
		}
		if h.isSpare(r.Flag) { // it has raised the limits
			l.Messages, l.Bytes = l.Messages-1, l.Bytes-queue.EntrySize(int(r.Body.Size), r.From, r.Flag)
		} else {
			toFree -= 1 + r.Heavy()
		}
		st.dropOldest(h, seq, r, st.limitReached(h, size))
	}
	h.head.CloseHoles(st.pool)
	return true
}

// mayDropUnsent reports whether a queue drops unsent messages for a new one of size bytes. It does so only if that makes
// enough room.
func (h Handle) mayDropUnsent(l Limits, size int) bool {
	sent, sentBytes := h.head.Sent()
	values, valueBytes := h.head.UnsentValues()
	return h.DropsOldest() && sent+values < l.Messages && sentBytes+valueBytes+size <= l.Bytes
}

// canFree reports whether dropping all unsent entries would free at least count entries, including their extra charges.
func (q *Queue) canFree(count int) bool {
	for seq, r := q.head.OldestUnsent(); r != nil && count > 0; seq, r = q.head.Next(seq+1, false) {
		count -= 1 + r.Heavy()
	}
	return count <= 0
}
