package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file applies a client's answers to the entries of its queue.

// applyAck finishes three sorts of entries: those that the client acknowledged, which must have
// been sent; those that expired before they were sent; and those that the client may not
// receive. An entry of QoS 2 that a former connection may have sent never expires: the client
// may wait for its PUBREL.
func (m *machine) applyAck(s *session, c *shoalpb.Ack) *shoalpb.Answer {
	h, had := m.handle(s), s.queue.Len()
	answered := lastAnswered(h, c.Seqs)
	m.discardEntries(h, c.Refused, loss.ClientRefused)
	hasValue := false
	for _, seq := range c.Seqs {
		if r := h.FindSent(seq); r != nil {
			hasValue = hasValue || r.Flag&queue.Value != 0
			m.queues.Finish(h, seq, backlog.Acked)
			s.connector().NoteWritten(seq)
		}
	}
	acked := had - h.Len()
	for _, seq := range c.Expired {
		if r := h.Find(seq); r != nil && r.Flag&queue.Released == 0 && (seq > h.OpenSentHi() || m.rules.ExpiredMakeRoom && r.Flag.QoS() == 1) {
			m.queues.Lose(h, seq, loss.Expired)
		}
	}
	hasReturned := false
	for i, seq := range c.Passed {
		var edit uint64
		if i < len(c.PassedEdits) {
			edit = c.PassedEdits[i]
		}
		if r := h.FindSent(seq); r != nil {
			hasReturned = hasReturned || h.HasLeft(r.From)
			m.finishForbidden(s, seq, r, edit)
		}
	}
	for _, seq := range c.Denied {
		if h.FindSent(seq) != nil {
			m.queues.Withhold(h, seq)
			acked++
		}
	}
	acked += m.discardEntries(h, c.TooLarge, loss.TooLarge)
	m.sends.NoteMoved(s.sends(), hasValue)
	s.noteAnswered(answered, c.WindowIsGuessed)
	if c.Window != 0 {
		m.queues.SetWindow(h, c.Window)
	}
	m.queues.EndInherited(h)
	if m.queues.EndOperatorLimits(h); c.Loan != nil {
		m.queues.SetLoan(h, *c.Loan)
	}
	hasNewShareWindow := c.ShareWindow != 0 && m.queues.SetShareWindow(h, c.ShareWindow)
	// What a former member returns must not be replaced at once: the leader moves the rest, or the next answer releases it.
	awaitsAnswer := hasReturned && acked == 0 && h.HasShareWindow() && h.Sent() > 0
	if h.Len() < had && !awaitsAnswer || c.Window != 0 || hasNewShareWindow {
		m.queues.Advance(h, acked)
	}
	return nil
}

// discardEntries loses entries that the client's node has refused to send, and returns their number.
func (m *machine) discardEntries(h backlog.Handle, seqs []uint64, reason loss.Reason) (count int) {
	for _, seq := range seqs {
		if h.FindSent(seq) != nil {
			m.queues.Lose(h, seq, reason)
			count++
		}
	}
	return count
}

// applyRelease records the PUBREC for QoS 2 entries.
func (m *machine) applyRelease(s *session, c *shoalpb.Release) *shoalpb.Answer {
	h := m.handle(s)
	m.queues.Release(h, c.Seq)
	for _, seq := range c.More {
		m.queues.Release(h, seq)
	}
	return nil
}
