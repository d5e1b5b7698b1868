package backlog

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has what is special about queues with the role SetAside. Their messages may leave in any order, and a record has
// the number that it will get in the head: see skipNumbers.

// Removed returns how many of the queue's records were taken out already, and only wait for the cursor.
func (q *Queue) Removed() int {
	if t := q.tail(); t != nil {
		return removedRecords(t.marks.Removed).count(0, t.spool.End())
	}
	return 0
}

// LastSetAside returns the number of the newest message that the queue has got.
func (q *Queue) LastSetAside() uint64 {
	if t := q.tail(); t != nil {
		return q.head.NextSeq - 1 + t.spool.End() - t.spool.Cursor()
	}
	return q.head.NextSeq - 1
}

// skipNumbers must be called when the cursor has passed the records from an offset on, and they got no numbers.
func (h Handle) skipNumbers(offset uint64) {
	if cursor := h.tail().spool.Cursor(); cursor > offset && h.Role == SetAside {
		h.head.NextSeq += cursor - offset
	}
}

// SetAsideLimit returns the limit that the rejected messages of a connector have reached, "" for none. removed is
// rejects.Removed. Without the rule SetAsideLimits, the connector's node checks the limits.
func (st *Store) SetAsideLimit(connector, rejects Handle, removed int) shoalpb.Limit {
	switch l := st.configuredLimits(connector); {
	case !st.rules.SetAsideLimits || rejects.Len() == 0:
	case rejects.Len()-removed >= l.Messages:
		return shoalpb.LimitMessages
	case rejects.Bytes()-removed*(rejects.Bytes()/rejects.Len()) >= l.Bytes:
		return shoalpb.LimitBytes
	case !st.Fits(rejects, 1, 0) && (rejects.tail() != nil || !st.mayStartTail(rejects)):
		return st.sharedLimit(rejects)
	}
	return ""
}

// MayTakeBack reports whether a connector can queue messages of size bytes again without pushing others off the disk.
func (st *Store) MayTakeBack(connector Handle, size int) bool {
	return connector.tail() == nil || st.diskRoom(connector) > 2*(st.tails.sizes.partBytes+uint64(size))
}

// yieldSetAside drops the oldest parts of rejected messages while a connector's queue, or a shorter one, is about to run
// out of disk.
func (st *Store) yieldSetAside(all []Tailed) {
	for _, x := range all {
		t := x.tail()
		if x.Connector == nil || x.Connector.Blocks() || st.IsFrozen() {
			continue
		}
		needsRoom := func(other Tailed) bool {
			return other.TailLen() > 0 && other.Role != SetAside && (other.Role == Connector || other.tail().charged < t.charged) &&
				st.diskRoom(other.Handle) <= st.tails.sizes.partBytes
		}
		for t.len() > 0 && slices.ContainsFunc(all, needsRoom) {
			st.loseRecords(x.Handle, t.spool.RemoveFront(), loss.DroppedOldest, shoalpb.LimitDisk)
			st.ChargeTails()
		}
	}
}

// RemoveRecords marks those entries as removed that are in the tail, and reports which they are. It deletes the parts that
// have no other records. They count as acknowledged.
func (st *Store) RemoveRecords(h Handle, entries []*shoalpb.ConnectorEntry) []bool {
	found, t := make([]bool, len(entries)), h.tail()
	if t == nil {
		return found
	}
	st.touch(h)
	view, removed := t.spool.View(), (*removedRecords)(&t.marks.Removed)
	low, high := view.End, uint64(0)
	for i, e := range entries {
		offset := view.Cursor + e.Seq - h.head.NextSeq
		if e.Seq >= h.head.NextSeq && e.Seq <= h.LastSetAside() && view.Seek(offset) == offset && !removed.has(offset) {
			removed.add(offset)
			found[i], low, high = true, min(low, offset), max(high, offset)
		}
	}
	for _, p := range view.Parts {
		if p.From < view.Cursor {
			p = new(t.spool.Front())
		}
		if p.From <= high && low < p.To && removed.count(p.From, p.To) == int(p.Len()) {
			gone, _ := t.spool.Remove(p.From)
			st.loseRecords(h, gone, loss.Cut, "") // which counts no removed record as lost
		}
	}
	return found
}

// forgetRemoved must be called when the records from <= n < to have left t. It counts the removed ones among
// them as finished, and returns their number.
func (st *Store) forgetRemoved(t *tail, from, to uint64) int {
	if len(t.marks.Removed) == 0 {
		return 0
	}
	n := (*removedRecords)(&t.marks.Removed).clear(from, to)
	st.changes.Left[Acked] += uint64(n)
	return n
}
