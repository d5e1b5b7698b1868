package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file erases messages from anywhere in a queue. They count as cut.

// EraseEntries removes those of the entries that still have the same bodies. Unless evenSent is set, it leaves those that may have been sent.
func (st *Store) EraseEntries(h Handle, c *shoalpb.ErasedEntries, evenSent bool) {
	for i, seq := range c.Seqs {
		switch r := h.Find(seq); {
		case r == nil || r.Body.Seq != c.Bodies[i] || seq <= h.SentHi() && !evenSent:
		case seq <= h.SentHi() && r.Flag.QoS() == 2 && h.Role == Client:
			st.eraseExchange(h, seq, *r)
		case h.isSpare(r.Flag):
			st.Withhold(h, seq)
		default:
			st.dropValid(h, seq, r, Loss{Reason: loss.Cut, Count: 1})
		}
	}
	st.Advance(h, 0)
}

// eraseExchange erases a QoS 2 message that the client may know. Its entry stays for the PUBREL, as after a GiveUp.
func (st *Store) eraseExchange(h Handle, seq uint64, r queue.Ref) {
	st.touch(h)
	st.chargeEntry(h, &r, -1)
	if r.Flag&queue.Released == 0 {
		h.head.GiveUp(st.pool, seq)
		st.lose(h, Loss{Reason: loss.Cut, Count: 1})
		st.changes.Enqueued++ // the entry leaves once more
	}
	var empty *body.Body
	h.head.ReplaceBody(st.pool, seq, st.bodies.Use(&empty, &shoalpb.Message{Qos: 2}, st.now.Clock))
	st.chargeEntry(h, h.Find(seq), 1)
}

// ErasePart replaces a part of the tail, which the queue must have.
func (st *Store) ErasePart(h Handle, c *shoalpb.ErasedPart) {
	t := h.tail()
	cursor := t.spool.Cursor()
	st.touch(h)
	erased, ok := t.spool.Rewrite(c.From, c.Sum, c.Records, st.tails.sizes.BlockBytes)
	if !ok {
		return
	}
	end := c.From
	_ = spool.Scan(c.Records, func(r *spool.Record) error { // Rewrite has read them
		if r.IsErased() {
			erased = quota.Free(erased, uint64(st.forgetRemoved(t, end, end+1)))
		}
		end++
		return nil
	})
	h.skipNumbers(cursor)
	st.report(h, Event{Kind: RecordsGone, Loss: Loss{Reason: loss.Cut}, From: max(c.From, cursor), To: end})
	st.lose(h, Loss{Reason: loss.Cut, Count: erased})
	t.owed, t.marks.DeniedBytes = max(t.owed-int(erased), 0), min(t.marks.DeniedBytes, t.spool.Bytes())
	st.countRecords(t)
	st.headRefilled(h)
}
