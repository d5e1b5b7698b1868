package shard

import (
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file removes queued messages for operators.

// applyCut removes the unsent messages that came before a time. It looks at no more than deadlineEntries entries of
// the head, so it may have to be repeated. The tail follows by itself: see trimFront and receiveRecord.
func (m *machine) applyCut(c *shoalpb.Cut) {
	s := m.sessions.byClient[c.Client]
	if !m.rules.Cuts || s == nil || !s.durable || m.tailsAreFrozen() {
		return
	}
	m.file.Touch(s)
	before, count := min(c.BeforeMs, m.clock+1), 0
	seq, r := s.queue.OldestDroppable()
	for ; r != nil && r.Body.At < before && count < deadlineEntries; count++ {
		s.ensureExtra().dropped++
		m.noteDroppedRetained(s, r)
		m.finishEntry(s, seq)
		seq, r = s.queue.OldestDroppable()
	}
	m.counters.Cut += uint64(count)
	m.noteRecentLoss(s.client, reasonCut, count)
	if t := s.tail(); t != nil && r == nil {
		t.cutBefore = max(t.cutBefore, before)
		m.trimFront(t)
	}
	m.closeHoles(s)
	m.updateBlocking(s)
}

// closeHoles renumbers unsent entries after some were removed. It leaves set-aside messages alone, because operators know
// them by their numbers.
func (m *machine) closeHoles(s *session) {
	if !s.isSetAside() {
		s.queue.CloseHoles(m.pool)
	}
}

// applySkip gives up a sealed part.
func (m *machine) applySkip(c *shoalpb.Skip) {
	t := m.tails.find(c.Spool)
	if t == nil || m.tailsAreFrozen() {
		return
	}
	if gone, ok := t.spool.Remove(c.From); ok {
		m.loseRecords(t, gone, reasonMissing)
	}
}
