package history

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
)

// This file removes the oldest parts of histories: for their own limits, and for room on the disks.

// SetBudget limits all histories together, in the formats without a Room. 0 means no limit.
func (t *Table) SetBudget(bytes uint64) { t.budget = bytes }

// Evict removes the oldest parts that have so many bytes, as far as they are not pinned.
func (t *Table) Evict(h *History, bytes uint64) {
	for before := h.spool.Bytes(); !t.disks.IsFrozen() && h.mayEvict() && before-h.spool.Bytes() < bytes; {
		t.removeForDisk(h)
	}
}

func (t *Table) removeForDisk(h *History) {
	t.removeOldest(h, &h.state.RemovedForDisk)
	h.state.DiskFullUs = t.now.WallUs
}

// Trim must end each log entry.
func (t *Table) Trim() {
	if len(t.list) == 0 {
		return
	}
	t.spools.LimitOpen(t.disks.SpoolSizes().OpenBytes, t.now.Clock)
	if t.disks.IsFrozen() {
		return
	}
	for _, h := range t.list {
		for h.nextExpiry() <= t.now.Clock {
			t.removeOldest(h, &h.state.RemovedForAge)
		}
		for h.spool.Bytes() > h.state.Definition.MaxBytes && (h.mayEvict() || !t.keepsUnread(h)) {
			t.removeOldest(h, &h.state.RemovedForSize)
		}
	}
	for h := t.beyondBudget(); h != nil; h = t.beyondBudget() {
		t.removeForDisk(h)
	}
	t.noteShortages()
}

// beyondBudget returns the largest history if all together exceed their budget, or have more parts than memory
// allows. If that is pinned, it returns another large one. Otherwise it returns nil.
func (t *Table) beyondBudget() (largest *History) {
	var bytes uint64
	for _, h := range t.list {
		if bytes += h.spool.Bytes(); largest == nil || h.spool.Bytes() > largest.spool.Bytes() {
			largest = h
		}
	}
	if budget := t.budget; (budget == 0 || bytes <= budget) && t.parts() <= t.disks.SpoolSizes().MaxParts() {
		return nil
	}
	if largest.mayEvict() {
		return largest
	}
	if i := slices.IndexFunc(t.list, func(h *History) bool { return h.mayEvict() && t.hasManyParts(h) }); i >= 0 {
		return t.list[i]
	}
	return nil
}

func (t *Table) parts() (parts uint64) {
	for _, h := range t.list {
		parts += uint64(h.spool.Parts())
	}
	return parts
}

// hasManyParts reports whether h has more than an equal share of the parts that memory allows.
func (t *Table) hasManyParts(h *History) bool {
	return uint64(h.spool.Parts()) > t.disks.SpoolSizes().MaxParts()/uint64(len(t.list))
}

// removeOldest removes the oldest part of h, and adds its records to count.
func (t *Table) removeOldest(h *History, count *uint64) {
	t.file.Touch(h.row)
	gone := h.spool.RemoveFront()
	*count += gone.Len()
	h.pin.readBytes -= min(h.pin.readBytes, gone.Bytes)
	h.state.RemovedEnd, h.state.RemovedWallUs = gone.To, max(h.state.RemovedWallUs, gone.MaxWallUs)
}

// NextExpiry returns when Trim will remove a part for its age, or body.Never.
func (t *Table) NextExpiry() uint64 {
	at := uint64(body.Never)
	for _, h := range t.list {
		at = min(at, h.nextExpiry())
	}
	return at
}

// nextExpiry returns when all of the oldest part is too old, or body.Never.
func (h *History) nextExpiry() uint64 {
	age := h.state.Definition.MaxAgeMs
	if age == 0 || h.spool.Len() == 0 {
		return body.Never
	}
	at := h.spool.Front().MaxAt
	return at + min(age, body.Never-at)
}
