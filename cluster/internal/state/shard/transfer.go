package shard

import (
	"bytes"
	"maps"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Transfers move slots, with their sessions and retained messages, between shards while the cluster is
// paused. DESIGN.md of package control has the steps. The receiving shard first gets copies
// (transfer_depart.go, transfer_arrive.go). The next Fence says which shard owns the slots, and the
// other one deletes their contents. So clients always reach exactly one of them.
//
// During the pause nodes send nothing, no deadline passes, and the leader's own proposals have no
// effect (unlessPaused). So nothing changes while it is copied.

// isPaused reports whether the cluster is paused for a transfer.
func (m *machine) isPaused() bool { return m.now.PausedFor != 0 }

// followSlots applies what a Fence says about slots.
func (m *machine) followSlots(c *shoalpb.Fence) {
	if c.Slots == nil || c.Number < m.streams.FenceNumber() { // a former leader may be late
		return
	}
	m.file.Changed()
	changed, pausedBefore := !bytes.Equal(m.slots, c.Slots), m.now.PausedFor
	// A recovered directory may not know of the first transfer, in which retained messages have arrived.
	retained := max(m.transfersDone, c.Moves) > 0 || pausedBefore == 1 && m.arrivedPages > 0
	m.slots, m.now.PausedFor, m.transfersDone = bytes.Clone(c.Slots), c.Paused, c.Moves
	if pausedBefore == c.Paused && !changed {
		return
	}
	if changed || m.arrivedPages > 0 {
		m.removeOtherSlots(retained)
	}
	m.arrivedPages = 0
	if m.eff != nil && !m.isPaused() { // resume what has waited for the pause to end
		m.eff.DeadlineMoved, m.eff.PageWanted, m.eff.DueGrew, m.eff.StatusChanged, m.eff.Stranded = true, true, true, true, true
		m.eff.Reading = append(m.eff.Reading, m.ReadingClients()...)
	}
}

// Owns reports whether a client's session belongs to this shard.
func (m *machine) Owns(client string) bool { return m.slots == nil || m.inSlots(m.slots, client) }

// removeOtherSlots removes what belongs to other shards. retained: retained messages move with the slots.
func (m *machine) removeOtherSlots(retained bool) {
	if retained {
		m.presence.RemoveIf(func(client string) bool { return !m.Owns(client) })
		for _, slot := range slices.DeleteFunc(m.retained.Slots(), m.OwnsSlot) {
			m.retained.RemoveSlot(slot)
		}
	}
	var others []*session
	for _, s := range m.sessions.byClient {
		if s != m.sessions.loading && !m.Owns(s.client) {
			others = append(others, s)
		}
	}
	slices.SortFunc(others, byClient) // removing them creates route changes
	for _, s := range others {
		m.removeTransferred(s)
	}
}

// removeTransferred removes a session that another shard owns now. Nothing has changed for its client,
// so no Will is published and no status is announced.
func (m *machine) removeTransferred(s *session) {
	m.touch(s)
	switch {
	case s.owner != nil:
		s.owner.removeConn(s.place)
		m.processes.countOwned(s.owner, -1)
	case s.place > 0:
		m.deadlines.Remove(int(s.place))
	}
	s.owner, s.place = nil, 0
	if b := s.pendingBid(); b != nil {
		b.process.removeConn(b.place)
	}
	if s.hasFormer() {
		for _, f := range s.extra.former {
			if f.process != nil {
				f.process.removeConn(f.place)
			}
			m.resolveDoubt(&shoalpb.Close{Client: s.client, Conn: f.conn})
			if d := m.due.Will(s.client, f.conn); d != nil {
				m.due.Remove(d)
				m.bodies.Drop(d.Body)
			}
		}
		delete(m.withFormer, s)
	}
	m.unsubscribeAll(s)
	m.sends.DiscardHolds(s.sends())
	m.deleteHistoryOf(s)
	m.queues.Transfer(m.handle(s))
	m.setWill(s, nil)
	m.setDurable(s, false)
	if s.extra != nil {
		m.quotas.CountExchanges(m.payerOf(s), -len(s.extra.exchanges))
		for _, r := range s.extra.exchanges {
			r.session = nil
		}
	}
	m.removeSession(s)
}

// KnowsSlots reports whether the shard has heard of a transfer.
func (m *machine) KnowsSlots() bool { return m.slots != nil }

// Moves returns how many transfers are over, 0 if retained messages do not move with the slots.
func (m *machine) Moves() uint64 { return m.transfersDone }

// Pause returns the number of the transfer for which the shard pauses, 0 if it does not, and how
// many pages it has taken.
func (m *machine) Pause() (number, pages uint64) { return m.now.PausedFor, m.arrivedPages }

// IsQuiet reports whether all outboxes are empty, all fences are swept, and no backup is being loaded.
func (m *machine) IsQuiet() bool {
	entries, _ := m.outboxes.Size()
	return entries == 0 && len(m.processes.unswept) == 0 && m.sessions.loading == nil
}

// inSlots reports whether the slot of a client is among slots.
func (m *machine) inSlots(slots []byte, client string) bool {
	return hasSlot(slots, m.cfg.SlotOf(client))
}

// hasSlot reports whether a slot is among slots, which has a bit for each.
func hasSlot(slots []byte, slot int) bool { return slots[slot/8]&(1<<(slot%8)) != 0 }

// OwnsSlot reports whether the last Fence with slots has given a slot to this shard.
func (m *machine) OwnsSlot(slot int) bool { return m.slots != nil && hasSlot(m.slots, slot) }

// ArrivingSlots returns the slots of other shards from which this one has got sessions or retained messages in the
// present transfer, ascending.
func (m *machine) ArrivingSlots() []int {
	if m.arrivedPages == 0 {
		return nil
	}
	has := map[int]bool{}
	for _, slot := range m.retained.Slots() {
		has[slot] = true
	}
	for client := range m.sessions.byClient {
		has[m.cfg.SlotOf(client)] = true
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(has)), m.OwnsSlot)
}
