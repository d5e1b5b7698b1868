package delivery

import "github.com/shoalmq/shoal/broker/internal/flowcontrol"

// This file decides when a queue may exceed its limits. A window that is still growing is no fault of the client, so the
// queue borrows what the largest window would hold. The loan ends when the client is late, and begins again when it has caught up.
// A queue that would drop new messages keeps what it has borrowed by then, until one fits within its limits.

// loan returns how many messages the queue may borrow if the client is sent only so many at first.
func (c *Client) loan(first uint16) uint16 {
	if window := c.firstWindow(); min(first, window.Size()) == c.MaxWindow {
		return 0
	}
	return c.MaxWindow
}

// ShardLoan returns the loan with which the queue of a durable session begins. Ready.Loan has the later ones.
func (c *Client) ShardLoan() uint16 {
	if c.ShardQueue.GetMessages() == 0 && c.ShardQueue.GetBytes() == 0 {
		return 0
	}
	return c.loan(resumeMessages)
}

// updateLoan ends or renews the loan.
func (t *Turn) updateLoan() {
	q := t.s.queue
	if q == nil || !t.env.Serving || q.isDurable && t.env.Client.ShardLoan() == 0 {
		return
	}
	if q.session.InFlight() > 0 {
		q.window.Owes(t.env.Now)
	}
	ended := q.window.IsSlow() || q.window.IsOverdue(t.env.Now) || q.hold != nil
	if q.isDurable && ended != q.loanEnded {
		if t.ready.LoanChanged, t.ready.Loan = true, 0; !ended {
			t.ready.Loan = t.env.Client.ShardLoan()
		}
	}
	if ended && !q.loanEnded && !q.isDurable && !t.env.Client.dropsOldest() {
		q.window.Borrowed = uint16(min(t.excess(), int(t.env.Client.MaxWindow)))
	}
	if q.loanEnded = ended; q.isDurable && !ended && q.session.Queued() > 0 { // the shard must learn of a silence too
		t.checkWindowAfter(flowcontrol.ProbeInterval)
	}
}

// excess returns by how many messages of its average size the queue of a transient session exceeds its limits.
func (t *Turn) excess() int {
	s := t.s.queue.session
	messages, bytes := t.env.Client.dropLimits()
	average := max(s.QueuedBytes()/max(s.Queued(), 1), 1)
	return max(s.Queued()-messages, (max(s.QueuedBytes()-bytes, 0)+average-1)/average)
}

// mayBorrow reports whether the full queue of a transient session takes a message of size bytes. It must follow updateLoan.
func (t *Turn) mayBorrow(size int) bool {
	q, c, b := t.s.queue, &t.env.Client, &t.env.Burst
	messages, bytes := c.dropLimits()
	if b.Stuck >= b.Patience || size > bytes || !b.HasMemory || q.session.Bytes()+size > b.Bytes {
		return false
	}
	queued := q.session.Queued()
	loan := int64(c.loan(c.MaxWindow)) - int64(q.session.InFlight())
	if q.loanEnded {
		loan = int64(q.window.Borrowed)
	}
	return int64(queued-messages) < loan &&
		int64(q.session.QueuedBytes()+size-bytes) < loan*int64(q.session.QueuedBytes()/max(queued, 1))
}
