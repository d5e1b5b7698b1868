package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file removes entries from heads. Advance must follow if they had been sent.

// Finish removes the entry seq, which is not lost.
func (st *Store) Finish(h Handle, seq uint64, o Outcome) {
	if o == Acked {
		st.noteDelivered(h, seq)
	}
	st.removeEntry(h, seq)
	st.changes.Left[o]++
}

// Lose removes the entry seq, and counts it as lost.
func (st *Store) Lose(h Handle, seq uint64, reason loss.Reason) {
	st.removeEntry(h, seq)
	st.lose(h, Loss{Reason: reason, Count: 1})
}

// DropUnsent removes the unsent entry seq, which would hold up others.
func (st *Store) DropUnsent(h Handle, seq uint64) { st.dropOldest(h, seq, h.head.Find(seq), "") }

// CloseHoles may renumber the unsent entries, after some were removed.
func (st *Store) CloseHoles(h Handle) { h.head.CloseHoles(st.pool) }

// closeHoles is CloseHoles, but leaves set-aside messages their numbers.
func (st *Store) closeHoles(h Handle) {
	if h.Role != SetAside {
		st.CloseHoles(h)
	}
}

// removeEntry is the only place where a single entry leaves a head. The caller counts it.
func (st *Store) removeEntry(h Handle, seq uint64) {
	if st.touch(h); seq == h.head.First() {
		h.touched |= moved
	}
	st.chargeEntry(h, h.head.Find(seq), -1)
	h.head.Finish(st.pool, seq)
}

func (st *Store) hasExpired(h Handle, r *queue.Ref) bool {
	return r.Body.IsExpired(st.now.Clock) && h.Role != Connector
}

// dropOldest removes the oldest unsent entry because of a limit.
func (st *Store) dropOldest(h Handle, seq uint64, r *queue.Ref, limit shoalpb.Limit) {
	switch {
	case h.isSpare(r.Flag):
		st.Withhold(h, seq)
		return
	case st.hasExpired(h, r):
		st.Lose(h, seq, loss.Expired)
		return
	}
	st.dropValid(h, seq, r, Loss{Reason: loss.DroppedOldest, Count: 1, Limit: limit, Message: r.Body.Message})
}

// dropValid removes an unsent entry that its client should have got.
func (st *Store) dropValid(h Handle, seq uint64, r *queue.Ref, l Loss) {
	st.lose(h, l)
	if r.Body.Retain && !r.From.IsShared() {
		st.report(h, Event{Kind: RetainedDropped, Ref: *r})
	}
	st.removeEntry(h, seq)
}

// Cut removes the unsent messages that came before a time. It looks at no more than PageEntries entries of the head, so it
// may have to be repeated. The tail follows by itself: see trimFront and receiveRecord.
func (st *Store) Cut(h Handle, beforeMs uint64) {
	if !st.rules.Cuts || !h.Durable || st.IsFrozen() {
		return
	}
	st.touch(h)
	before := min(beforeMs, st.now.Clock+1)
	seq, r := h.head.OldestDroppable()
	for count := 0; r != nil && r.Body.At < before && count < PageEntries; count++ {
		st.dropValid(h, seq, r, Loss{Reason: loss.Cut, Count: 1})
		seq, r = h.head.OldestDroppable()
	}
	if t := h.tail(); t != nil && r == nil {
		t.cutBefore = max(t.cutBefore, before)
		st.trimFront(h)
	}
	st.closeHoles(h)
}

// Oldest returns the GiveUp for the first entry of the head, nil if there is none.
func (h Handle) Oldest() *shoalpb.GiveUp {
	r := h.Find(h.First())
	if r == nil {
		return nil
	}
	return &shoalpb.GiveUp{Client: h.client(), Seq: h.First(), AtMs: r.Body.At, Again: r.Flag&queue.GivenUp != 0}
}

// GiveUp loses the oldest message, if that is still the one of c. The client may know a QoS 2 message already, so its entry
// stays for a PUBREL. An entry that only waits for PUBCOMP goes, because some clients never send that: then released is true.
func (st *Store) GiveUp(h Handle, c *shoalpb.GiveUp) (released bool) {
	if h.Role != Client || h.HasBid || st.IsFrozen() {
		return false
	}
	if x := h.Oldest(); x == nil || x.Seq != c.Seq || x.AtMs != c.AtMs || x.Again != c.Again {
		return false
	}
	st.touch(h)
	flag := h.Find(c.Seq).Flag
	switch released = flag&queue.Released != 0; {
	case c.Again:
		st.Finish(h, c.Seq, Acked)
	case released || flag.QoS() < 2 || c.Seq > h.SentHi():
		st.Lose(h, c.Seq, loss.Cut)
	default:
		h.head.GiveUp(st.pool, c.Seq)
		st.lose(h, Loss{Reason: loss.Cut, Count: 1})
		st.changes.Enqueued++ // the entry leaves once more
	}
	st.Advance(h, 0)
	return released
}

// End loses all messages of a session that ends. The queue is then like a new one.
func (st *Store) End(h Handle) { st.lose(h, Loss{Reason: loss.SessionEnded, Count: st.clear(h)}) }

// Transfer is End for a session that another shard has now.
func (st *Store) Transfer(h Handle) { st.changes.Left[Transferred] += st.clear(h) }

// clear empties a queue, and returns the number of its messages. The caller counts them.
func (st *Store) clear(h Handle) uint64 {
	st.touch(h)
	entries := h.head.Len()
	st.Charge(h, -1)
	h.head.Discard(st.pool, func(uint64, *queue.Ref) {})
	records := st.endTail(h)
	h.head, h.more = queue.Queue{NextSeq: 1}, nil
	h.touched |= renewed
	return uint64(entries) + records
}
