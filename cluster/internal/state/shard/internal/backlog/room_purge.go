package backlog

import (
	"iter"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
)

// This file removes the messages that no client will get. While there is room they go when their turn comes, which costs less.

// worthless returns why an unsent entry may be purged, or "".
func (st *Store) worthless(h Handle, r *queue.Ref) loss.Reason {
	switch {
	case h.Role != SetAside && st.hasExpired(h, r):
		return loss.Expired
	case h.mayPurge(r.Flag):
		return loss.Denied
	}
	return ""
}

// worthlessParts visits the sealed parts of a tail that may be purged.
func (st *Store) worthlessParts(h Handle) iter.Seq[*spool.Part] {
	return func(yield func(*spool.Part) bool) {
		for p := range h.tail().spool.Sealed {
			if st.recordsExpired(h, p.Until) && !yield(p) {
				return
			}
		}
	}
}

// Purge removes the worthless messages of a queue.
func (st *Store) Purge(h Handle) {
	if st.IsFrozen() {
		return
	}
	had := h.Len()
	for seq, r := h.head.OldestUnsent(); r != nil; seq, r = h.head.Next(seq+1, false) {
		if reason := st.worthless(h, r); reason != "" {
			st.Lose(h, seq, reason)
		}
	}
	if t := h.tail(); t != nil {
		var offsets []uint64
		for p := range st.worthlessParts(h) {
			offsets = append(offsets, max(p.From, t.spool.Cursor()))
		}
		for _, offset := range offsets {
			gone, _ := t.spool.Remove(offset)
			st.loseRecords(h, gone, loss.Expired, "")
		}
	}
	if h.Len() < had {
		st.closeHoles(h)
	}
}
