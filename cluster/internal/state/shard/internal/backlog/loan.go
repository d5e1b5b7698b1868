package backlog

import (
	"math"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets a queue exceed its own limits while the window of its client is still growing. The client's node knows
// whether it is, and says so with the Open and with an Ack. broker/internal/flowcontrol/DESIGN.md has the reasons.

// SetLoan changes how many messages a queue may borrow. At the end of a loan, a queue that would drop new messages keeps
// what it has borrowed, so it takes one for each that leaves it.
func (st *Store) SetLoan(h Handle, messages uint32) {
	st.touch(h)
	switch {
	case messages > 0 || !st.rules.BorrowedRoomStays || h.DropsOldest() || h.Blocks():
		h.setLoan(messages, false)
	case !h.hasLoanEnded():
		l, average := st.Limits(h), max(h.Bytes()/max(h.Len(), 1), 1)
		excess := max(h.Len()-l.Messages, (max(h.Bytes()-l.Bytes, 0)+average-1)/average)
		h.setLoan(uint32(min(excess, int(h.loan()))), true)
	}
}

// repayLoan forgets a loan that has ended, once a new message of size bytes fits without it.
func (st *Store) repayLoan(h Handle, size int) {
	if h.hasLoanEnded() && st.FitsOwnLimits(h, 1, size) {
		h.setLoan(0, false)
	}
}

// setLoan must follow the limits. A queue that has none of its own needs no loan.
func (q *Queue) setLoan(messages uint32, hasEnded bool) {
	if q.own() == &noLimits {
		messages = 0
	}
	if q.more != nil {
		q.more.loan, q.more.loanEnded = uint16(min(messages, math.MaxUint16)), hasEnded && messages > 0
	}
}

func (q *Queue) hasLoanEnded() bool { return q.more != nil && q.more.loanEnded }

func (q *Queue) loan() uint16 {
	if q.more == nil {
		return 0
	}
	return q.more.loan
}

// withLoan returns l, the queue's Limits, raised by the loan while there is space for which no other queue has to pay.
func (st *Store) withLoan(h Handle, l Limits) Limits {
	loan := int(h.loan())
	if loan == 0 || !h.Attached || st.isBudgetNearlyFull() || st.HasQuotas() && st.diskRoom(h) == 0 {
		return l
	}
	most := MaxLimit
	if h.tail() != nil {
		most = shoalpb.NoLimit
	}
	bytes := int(min(uint64(loan)*uint64(h.Bytes()/max(h.Len(), 1)), windowBytes))
	l.Messages += min(loan, max(most-l.Messages, 0))
	l.Bytes += min(bytes, max(most-l.Bytes, 0))
	return l
}

// limitsFor returns the limits within which a new message of size bytes has to fit. They are at least what the queue has, so
// the end of a loan deletes nothing. A message that is larger than the queue's own limit never fits.
func (st *Store) limitsFor(h Handle, size int) Limits {
	l := st.Limits(h)
	if !st.rules.Loans || size > l.Bytes {
		return l
	}
	l = st.withLoan(h, l)
	if t := h.tail(); t == nil || !t.overLimit { // otherwise it has messages that are about to be dropped
		l.Messages, l.Bytes = max(l.Messages, h.Len()), max(l.Bytes, h.Bytes())
	}
	return l
}

// isAboveLimits reports whether a queue has more than its own limits, and may keep that.
func (st *Store) isAboveLimits(h Handle) bool {
	l := st.Limits(h)
	return st.rules.Loans && (h.Len() > l.Messages || h.Bytes() > l.Bytes)
}
