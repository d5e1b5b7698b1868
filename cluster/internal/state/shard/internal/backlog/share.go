package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file brings the records of Shared Subscriptions out of a tail, so that other members can get them.

// TailShares returns the Shared Subscriptions of which the tail may have records. "" stands for any. They are read only.
func (q *Queue) TailShares() []*shoalpb.ShareMark { return q.tail().shares() }

// TailMayHaveOtherShares reports whether the tail may have records of other Shared Subscriptions than one.
func (q *Queue) TailMayHaveOtherShares(than string) bool { return q.tail().mayHaveOtherShares(than) }

// LeftShares returns those of TailShares that the session is no member of.
func (h Handle) LeftShares() (list []string) {
	for _, mark := range h.TailShares() {
		if !h.Shares.Has(mark.Share) {
			list = append(list, mark.Share)
		}
	}
	return list
}

// LeaveShares must follow when a session has left Shared Subscriptions. It reports whether these have all records of its
// tail.
func (st *Store) LeaveShares(h Handle) (wholeTail bool) {
	st.listUnknown(h)
	t := h.tail()
	return t != nil && !t.mayHaveUnshared() && t.markOf(anyShare) == nil && len(h.LeftShares()) == len(t.shares())
}

// MoveTail gives the tail of from to a session of the same payer that has none.
func (st *Store) MoveTail(from, to Handle) {
	st.touch(from)
	st.touch(to)
	t := from.tail()
	from.set(from.own(), nil)
	to.set(to.own(), t)
	t.queue, t.row = to.Queue, to.Row
	st.listUnknown(to)
}

// divertRecord deals with a record that has left a tail, if it must not enter the head.
func (st *Store) divertRecord(h Handle, r *spool.Record) (diverted bool) {
	switch {
	case h.Role == Leftover && !r.From.IsShared():
		st.lose(h, Loss{Reason: loss.SessionEnded, Count: 1})
	case h.Role != Leftover && !st.rules.SafeMoves && h.HasLeft(r.From):
		st.report(h, Event{Kind: Diverted, Ref: st.entryOf(r)})
		st.changes.Left[PassedOn]++
	default:
		return false
	}
	return true
}

// ReachIntoTail lets a head grow by up to limit records, if entries that have to stay keep those of a Shared Subscription
// out of it. The head takes at most half of the memory that it could.
func (st *Store) ReachIntoTail(h Handle, share string, limit int) {
	t := h.tail()
	if t.len() == 0 || !t.mayHaveShare(share) || st.IsFrozen() || h.head.Bytes() > MaxLimit/2 ||
		!st.limits.QueuedCountsTails && st.memoryRoom(h) <= h.head.Len() {
		return
	}
	if t.spool.Parts() > 0 {
		t.wantsMore = true
		return
	}
	for range min(limit, t.len()) {
		st.takeOpenRecord(h)
	}
	st.headRefilled(h)
}

// Abandon loses the entries of a Shared Subscription for which no member has come, and the tail if it has no others.
func (st *Store) Abandon(h Handle, share string) {
	for seq, r := h.head.Next(0, false); r != nil; seq, r = h.head.Next(seq+1, false) {
		if r.From.ShareName() == share {
			st.Lose(h, seq, loss.SessionEnded)
		}
	}
	if !h.TailMayHaveOtherShares(share) {
		st.lose(h, Loss{Reason: loss.SessionEnded, Count: st.endTail(h)})
	}
}
