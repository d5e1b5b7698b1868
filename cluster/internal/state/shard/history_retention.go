package shard

import (
	"cmp"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file removes the oldest parts of histories: for their own limits, and for room on the disks.

// HistoryUsage says what the histories of a shard hold, in bytes of records before compression.
type HistoryUsage struct {
	// Budget is 0 if there is none yet.
	Used, Budget uint64
	Spools       []uint64
}

// HistoryUsage returns what the histories hold.
func (m *machine) HistoryUsage() HistoryUsage {
	u := HistoryUsage{Budget: m.histories.budget}
	for _, h := range m.histories.list {
		u.Used, u.Spools = u.Used+h.spool.Bytes(), append(u.Spools, h.spool.ID())
	}
	return u
}

func (m *machine) applyHistoryBudget(c *shoalpb.HistoryBudget) {
	if !m.queues.HasQuotas() {
		m.file.Changed()
		m.histories.budget = c.Bytes
	}
}

// evictHistory removes the oldest parts that have so many bytes, as far as they are not pinned.
func (m *machine) evictHistory(h *history, bytes uint64) {
	for before := h.spool.Bytes(); !m.queues.IsFrozen() && h.mayEvict() && before-h.spool.Bytes() < bytes; {
		m.removeForDisk(h)
	}
}

func (m *machine) removeForDisk(h *history) {
	m.removeOldest(h, &h.state.RemovedForDisk)
	h.state.DiskFullUs = m.now.WallUs
}

// historyPartBytes bounds the parts of histories, so that one that goes for room is small.
func (m *machine) historyPartBytes() uint64 {
	if r := m.queues.Rooms(); r != nil {
		return max(r.Capacity/32, backlog.MinPartBytes)
	}
	return cmp.Or(m.histories.budget, shoalpb.NoLimit)/8 + backlog.MinPartBytes
}

// trimHistories ends each log entry.
func (m *machine) trimHistories() {
	if len(m.histories.list) == 0 {
		return
	}
	m.spools.LimitOpen(m.queues.SpoolSizes().OpenBytes, m.now.Clock)
	if m.queues.IsFrozen() {
		return
	}
	for _, h := range m.histories.list {
		for h.nextExpiry() <= m.now.Clock {
			m.removeOldest(h, &h.state.RemovedForAge)
		}
		for h.spool.Bytes() > h.state.Definition.MaxBytes && (h.mayEvict() || !m.keepsUnread(h)) {
			m.removeOldest(h, &h.state.RemovedForSize)
		}
	}
	for h := m.historyBeyondBudget(); h != nil; h = m.historyBeyondBudget() {
		m.removeForDisk(h)
	}
	m.noteShortHistories()
}

// historyBeyondBudget returns the largest history if all together exceed their budget, or have more parts than memory
// allows. If that is pinned, it returns another large one. Otherwise it returns nil.
func (m *machine) historyBeyondBudget() (largest *history) {
	var bytes uint64
	for _, h := range m.histories.list {
		if bytes += h.spool.Bytes(); largest == nil || h.spool.Bytes() > largest.spool.Bytes() {
			largest = h
		}
	}
	if budget := m.histories.budget; (budget == 0 || bytes <= budget) && m.historyParts() <= m.queues.SpoolSizes().MaxParts() {
		return nil
	}
	if largest.mayEvict() {
		return largest
	}
	if i := slices.IndexFunc(m.histories.list, func(h *history) bool { return h.mayEvict() && m.hasManyParts(h) }); i >= 0 {
		return m.histories.list[i]
	}
	return nil
}

func (m *machine) historyParts() (parts uint64) {
	for _, h := range m.histories.list {
		parts += uint64(h.spool.Parts())
	}
	return parts
}

// hasManyParts reports whether h has more than an equal share of the parts that memory allows.
func (m *machine) hasManyParts(h *history) bool {
	return uint64(h.spool.Parts()) > m.queues.SpoolSizes().MaxParts()/uint64(len(m.histories.list))
}

// removeOldest removes the oldest part of h, and adds its records to count.
func (m *machine) removeOldest(h *history, count *uint64) {
	m.touch(h.session)
	gone := h.spool.RemoveFront()
	*count += gone.Len()
	h.pin.readBytes -= min(h.pin.readBytes, gone.Bytes)
	h.state.RemovedEnd, h.state.RemovedWallUs = gone.To, max(h.state.RemovedWallUs, gone.MaxWallUs)
}

// nextExpiry returns when all of the oldest part is too old, or body.Never.
func (h *history) nextExpiry() uint64 {
	age := h.state.Definition.MaxAgeMs
	if age == 0 || h.spool.Len() == 0 {
		return body.Never
	}
	at := h.spool.Front().MaxAt
	return at + min(age, body.Never-at)
}
