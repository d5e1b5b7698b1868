package backlog

import (
	"math"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides which entries of a queue may be sent.

// Attach gives a queue the windows and the limits of a new connection, which will fetch its entries.
func (st *Store) Attach(h Handle, c *shoalpb.Open) {
	st.takeLimits(h, c.Limits)
	st.checkStamp(h, c.RulesStamp)
	h.window, h.shareWindow = uint16(max(c.Window, 1)), storedShareWindow(c.ShareWindow)
	h.setLoan(c.Loan, false)
	// Entries of QoS 0 are sent at most once.
	for seq, r := h.head.Next(1, false); r != nil && seq <= h.head.SentHi; seq, r = h.head.Next(seq+1, false) {
		if r.Flag.QoS() == 0 {
			st.Finish(h, seq, Acked)
		}
	}
	h.head.OpenSentHi = h.head.SentHi
	st.advance(h, 0)
	h.touched |= unknown | renewed
}

// Detach records that a queue has no connection any more.
func (st *Store) Detach(h Handle) {
	st.touch(h)
	h.head.OpenSentHi, h.window, h.shareWindow = 0, 0, 0
	h.setLoan(0, false)
	st.listUnknown(h)
}

// SetWindow changes the window of the connection. Advance must follow.
func (st *Store) SetWindow(h Handle, window uint32) {
	st.touch(h)
	h.window = uint16(min(window, math.MaxUint16))
}

// SetShareWindow changes the share window of the connection, and reports whether that differs. Then Advance must follow.
func (st *Store) SetShareWindow(h Handle, window uint32) (changed bool) {
	stored := storedShareWindow(window)
	if stored == h.shareWindow {
		return false
	}
	st.touch(h)
	h.shareWindow = stored
	return true
}

// storedShareWindow returns Queue.shareWindow. A client that takes more than a byte can count is not slow, and needs no bound.
func storedShareWindow(window uint32) uint8 {
	if window > math.MaxUint8 {
		return 0
	}
	return uint8(window)
}

// Advance raises the highest entry that may be sent, after the client has acknowledged acked messages.
func (st *Store) Advance(h Handle, acked int) {
	if st.advance(h, acked) {
		st.report(h, Event{Kind: Deliverable})
	}
}

// advance reports whether entries became deliverable.
//
// Entries that may have been sent are never dropped. So a large window takes at most half of the queue, and is capped at
// queue.MaxSendable while the shard's budget is nearly used up.
func (st *Store) advance(h Handle, acked int) bool {
	if !h.Attached || h.HasBid {
		return false
	}
	st.touch(h)
	l, fast := st.Limits(h), acked
	if !st.rules.FastAcks || l.Messages < 4*queue.MaxSendable || l.Bytes < 4*queue.MaxSendableBytes {
		fast = 0 // what is sent ahead would fill a queue with a low limit
	}
	if !st.rules.LargeWindows {
		return h.head.Advance(h.window, fast)
	}
	most := windowMessages
	if st.isBudgetNearlyFull() {
		most = queue.MaxSendable
	} else if h.tail() != nil { // refills would fill any window
		most = max(2*int(st.refillShare()), queue.MaxSendable)
	}
	var pool *queue.Pool
	if st.rules.PassesOpen && h.Role == Client || h.IsOffline { // other connectors finish their entries in order, or set them aside
		pool = st.pool
	}
	// Other members can get only what is not released. So a member that acknowledges nothing holds just its window.
	mostShared := h.MemberWindow()
	if acked > 0 {
		mostShared = h.withinShareWindow(math.MaxInt)
	}
	l = st.withLoan(h, l)
	return h.head.AdvanceMember(pool, h.window, fast, min(l.Messages/2, most), min(l.Bytes/2, windowBytes), mostShared)
}

// Recede records that the connection, which ends, has sent nothing above sentHi.
func (st *Store) Recede(h Handle, sentHi uint64) {
	st.touch(h)
	h.head.Recede(sentHi)
	h.set(h.own(), h.tail()) // more entries may expire
}

// Release records the PUBREC for a QoS 2 entry. It ignores entries that are finished or released already.
func (st *Store) Release(h Handle, seq uint64) {
	if r := h.FindSent(seq); r != nil && r.Flag.QoS() == 2 && r.Flag&queue.Released == 0 {
		h.head.Release(st.pool, seq)
	}
}

// ForgetReleases undoes Release for all entries, so that their messages are sent again.
func (st *Store) ForgetReleases(h Handle) { h.head.ForgetReleases(st.pool) }

// IsReadAhead reports whether a queue whose connected client reads histories is no longer than those would make it.
func (h Handle) IsReadAhead() bool {
	sent, sentBytes := h.head.Sent()
	return h.Attached && h.tail() == nil && (h.head.Len()-sent <= 1 || h.head.Bytes()-sentBytes <= 2*readerBytes)
}

// ReaderRoom returns how much the readers of histories may add to a queue. They leave half of each limit to other messages,
// and wait for its tail, unless that waits for them. low says that this is worth a page.
func (st *Store) ReaderRoom(h Handle) (messages, bytes int, low bool) { return st.roomOfPart(h, 2) }

// ReplayRoom is ReaderRoom for an operator's replay. It takes only an eighth of each limit, because the client has chosen that for its
// live messages.
func (st *Store) ReplayRoom(h Handle) (messages, bytes int, low bool) { return st.roomOfPart(h, 8) }

func (st *Store) roomOfPart(h Handle, part int) (messages, bytes int, low bool) {
	if !h.Attached || h.HasBid || h.tail() != nil && !h.HoldsTail || st.IsFrozen() {
		return 0, 0, false
	}
	l, most := st.Limits(h), min(readerMessages, st.headLimit(h)/2)
	sent, sentBytes := h.head.Sent()
	unsent, unsentBytes := h.head.Len()-sent, h.head.Bytes()-sentBytes
	messages = min(most-unsent, l.Messages/part-h.head.Len(), st.memoryRoom(h)/2)
	bytes = min(readerBytes-unsentBytes, l.Bytes/part-h.head.Bytes())
	if h.head.Len() == 0 {
		return max(messages, 1), max(bytes, 1), true
	}
	return messages, bytes, messages > 0 && bytes > 0 && 2*unsent <= most && 2*unsentBytes <= readerBytes
}
