package shard

import (
	"math"

	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides which entries of a queue may be sent, and handles the client's answers.

// advanceWindow raises the highest entry that may be sent, after the client has acknowledged acked
// messages. It reports whether entries became deliverable.
//
// Entries that may have been sent are never dropped. So a large window takes at most half of the queue,
// and is capped at queue.MaxSendable while the shard's budget is nearly used up.
func (m *machine) advanceWindow(s *session, acked int) bool {
	if !s.attached() || s.pendingBid() != nil { // the bidder was told SentHi, so it must not change
		return false
	}
	m.notifyReaders(s)
	if !m.rules.LargeWindows {
		return s.queue.Advance(s.window, m.fastAcks(s, acked))
	}
	l := m.limitsOf(s)
	most := windowMessages
	if m.isBudgetNearlyFull() {
		most = queue.MaxSendable
	} else if s.tail() != nil { // refills would fill any window
		most = max(2*int(m.refillShare()), queue.MaxSendable)
	}
	more := s.queue.AdvanceWithin(s.window, m.fastAcks(s, acked), min(l.messages/2, most), min(l.bytes/2, windowBytes), acked > 0)
	m.updateReplayReady(s)
	return more
}

// applyAck finishes three sorts of entries: those that the client acknowledged, which must have
// been sent; those that expired before they were sent; and those that the client may not
// receive. An entry that a former connection may have sent never expires: the client may
// still answer it, so its Packet Identifier is not free.
func (m *machine) applyAck(s *session, c *shoalpb.Ack) *shoalpb.Answer {
	acked := 0
	for _, seq := range c.Seqs {
		if seq <= s.queue.SentHi && s.queue.Find(seq) != nil {
			m.finishEntry(s, seq)
			m.counters.Acked++
			acked++
			s.noteWritten(seq)
		}
	}
	finished := false
	for _, seq := range c.Expired {
		if r := s.queue.Find(seq); seq > s.queue.OpenSentHi && r != nil && r.Flag&queue.Released == 0 {
			m.finishEntry(s, seq)
			m.counters.Expired++
			m.noteRecentLoss(s.client, reasonExpired, 1)
			finished = true
		}
	}
	for _, seq := range c.Passed {
		if r := s.queue.Find(seq); r != nil && seq <= s.queue.SentHi {
			m.finishForbidden(s, seq, r)
			finished = true
		}
	}
	acked += m.discardEntries(s, c.Denied, &m.counters.Denied, reasonDenied)
	acked += m.discardEntries(s, c.TooLarge, &m.counters.TooLarge, reasonTooLarge)
	m.updateBlocking(s)
	if c.Window != 0 {
		m.file.Touch(s)
		s.window = uint16(min(c.Window, math.MaxUint16))
	}
	if (acked > 0 || finished || c.Window != 0) && m.advanceWindow(s, acked) {
		m.notifyReady(s)
	}
	return nil
}

// discardEntries finishes entries that the client's node has refused to send, and counts them as lost. It returns
// their number.
func (m *machine) discardEntries(s *session, seqs []uint64, counter *uint64, reason string) (count int) {
	for _, seq := range seqs {
		if seq <= s.queue.SentHi && s.queue.Find(seq) != nil {
			m.file.Touch(s)
			m.finishEntry(s, seq)
			s.ensureExtra().dropped++
			count++
		}
	}
	*counter += uint64(count)
	m.noteRecentLoss(s.client, reason, count)
	return count
}

// fastAcks returns how many of the acknowledgements let queue.Advance send further ahead: all or none.
// A queue with a low limit gets none, because sent entries are never dropped and would fill it.
func (m *machine) fastAcks(s *session, acked int) int {
	if l := m.limitsOf(s); !m.rules.FastAcks || l.messages < 4*queue.MaxSendable || l.bytes < 4*queue.MaxSendableBytes {
		return 0
	}
	return acked
}

// applyRelease records the PUBREC for QoS 2 entries. It ignores entries that are finished or
// released already.
func (m *machine) applyRelease(s *session, c *shoalpb.Release) *shoalpb.Answer {
	one := func(seq uint64) {
		if r := s.queue.Find(seq); r != nil && seq <= s.queue.SentHi && r.Flag.QoS() == 2 && r.Flag&queue.Released == 0 {
			s.queue.Release(m.pool, seq)
		}
	}
	one(c.Seq)
	for _, seq := range c.More {
		one(seq)
	}
	return nil
}

// Backlog describes the part of a client's queue after seq, an entry that may be sent. It returns nil
// if that part is short, or if conn does not own the session. If filters is set, the result has the
// session's Topic Filters.
func (m *machine) Backlog(client string, conn, seq uint64, filters bool) *shoalpb.Backlog {
	s := m.sessions.owned(client, conn)
	if s == nil {
		return nil
	}
	queued := s.queued()
	sendable, _ := s.queue.Sent()
	waiting := queued - sendable + min(int(s.queue.SentHi-seq), sendable)
	if waiting < minBacklog {
		return nil
	}
	l := m.limitsOf(s)
	room := min(l.messages-queued, (l.bytes-s.queuedBytes())/max(s.queuedBytes()/queued, 1), m.queueRoom(s))
	b := &shoalpb.Backlog{Waiting: uint64(waiting), Sendable: uint64(sendable), Room: uint64(max(room, 0))}
	if filters {
		b.Filters = make([]string, len(s.subs))
		for i, sub := range s.subs {
			b.Filters[i] = sub.filter.name
		}
	}
	return b
}

// minBacklog is the shortest backlog that Backlog reports.
const minBacklog = 16
