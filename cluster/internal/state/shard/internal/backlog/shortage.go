package backlog

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/capacity"
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file says when a queue with the policy auto or block is short of disk or memory. Such a queue takes every message that reaches
// it, so its publishers must be stopped before they are acknowledged. ../../DESIGN.md has the whole way.

// A shard may exceed its limits by a margin. These say by how many quarters of it.
const (
	// inTransit is for the messages that were sent before their nodes heard of a stop.
	inTransit = 4
	// reserve is for Wills and status events, which have no publisher that could wait.
	reserve = 6
)

// refusalMs is how long a shard goes on refusing once it has begun. The messages behind a refused one arrive within that time,
// and must not overtake it because a reader has just made a little room.
const refusalMs = 2000

// smallQueueBytes bounds the guaranteed room of a queue on disk.
const smallQueueBytes = 16 << 10

// keepsUpBytes is how much a client that keeps up may have unacknowledged. A large window alone could exceed a small quota.
const keepsUpBytes = inTransitBytes / 2

// StopLimit returns the limit at which the publishers of a queue are stopped, or "".
func (st *Store) StopLimit(h Handle) shoalpb.Limit {
	if limit := st.Shortage(h); limit != "" || !h.Blocks() || h.Len() == h.lightLen() {
		return limit
	}
	switch l := st.Limits(h); {
	case h.Len() >= l.Messages:
		return shoalpb.LimitMessages
	case h.Bytes() >= l.Bytes:
		return shoalpb.LimitBytes
	}
	return ""
}

// Finished returns a number that grows with each message that leaves the head of a queue.
func (q *Queue) Finished() uint64 { return q.head.NextSeq - uint64(q.head.Len()) }

// Shortage returns the shared limit that leaves a queue no room, or "".
func (st *Store) Shortage(h Handle) shoalpb.Limit { return st.shortage(h, 0) }

// shortage is Shortage for a queue that needs room for more than so many entries.
func (st *Store) shortage(h Handle, entries int) shoalpb.Limit {
	switch {
	case !st.mayBeShort(h):
		return ""
	case st.mayLackDisk(h) && st.diskRoom(h) <= st.blockingMargin():
		return st.diskLimit(h)
	case st.takesMemory(h) && (st.memoryRoom(h) <= entries || h.tail() == nil && h.Bytes() > MaxLimit/4*3):
		return shoalpb.LimitTotal
	}
	return ""
}

// KeepsUp reports whether a queue has only messages in flight, and not too many.
func (h Handle) KeepsUp() bool {
	return h.Unsent()+h.TailLen() <= h.lightLen() && h.Bytes() <= keepsUpBytes
}

// mayBeShort is false for a queue whose client keeps up, and for one whose own limit makes room for each new message.
func (st *Store) mayBeShort(h Handle) bool {
	if !st.keepsAll(h) || h.KeepsUp() {
		return false
	}
	return h.Blocks() || st.FitsOwnLimits(h, 1, h.Bytes()/h.Len())
}

// mayLackDisk ignores the reserve that every connector has. That is against evictions, and would let it fill a small disk.
func (st *Store) mayLackDisk(h Handle) bool {
	hasReserve := h.reserveLeft() > 0 && (h.Role != Connector || !h.IsAuto())
	return (st.HasQuotas() || h.tail() != nil) && !hasReserve && (h.Bytes() >= smallQueueBytes || h.Len() >= st.guaranteedRoom())
}

// DiskShortage is Shortage for the unread part of a history, which has stored bytes. isOverfull says that it has far exceeded its
// quota since the last Room. Refusing sooner would break the order: the next Room often ends the shortage, and lets the messages
// behind a refused one in.
func (st *Store) DiskShortage(name string, owner, stored uint64) (limit shoalpb.Limit, isOverfull bool) {
	r := st.room.limits
	if r == nil {
		return "", false
	}
	most, ofShard := capacity.QuotaOf(r, name, owner, true), quota.Free(r.Limit, st.room.used)
	if min(quota.Free(most, stored), ofShard) > st.blockingMargin() {
		return "", false
	}
	return shoalpb.LimitDisk, quota.Free(stored, most) >= st.tails.budget/8+inTransitBytes || ofShard == 0 && !st.rules.HistoriesHaveMargin
}

func (st *Store) takesMemory(h Handle) bool { return h.tail() == nil || st.limits.QueuedCountsTails }

// OwnShortage returns the shared limit of which the user of a queue has taken so much that it may send the queue no more, or "".
// The queue itself must have used half of what it can get. The other half is for the messages of other users.
func (st *Store) OwnShortage(h Handle) shoalpb.Limit {
	if !st.mayBeShort(h) || h.Role != Client || !h.Attached && h.DetachedAt < st.autoSince {
		return ""
	}
	owner := st.payerOf(h.Queue)
	isOwner := func(o *shoalpb.OwnerBytes) bool { return o.Owner == owner.User } // it has pinned half the disk
	if st.mayLackDisk(h) && slices.ContainsFunc(st.room.limits.GetOwners(), isOwner) && h.Stored() >= st.diskRoom(h) {
		return shoalpb.LimitDisk
	}
	// The leader raises a budget that can grow before this much of it is used: see IsBudgetLow.
	times := uint64(4)
	if st.limitsOwners() {
		times = 2
	}
	if st.takesMemory(h) && h.weight() > h.reservedRoom(st.guaranteedRoom()) && h.weight() >= st.memoryRoom(h) &&
		owner.Entries()/times > quota.Free(st.queueBudget(), st.quotas.Total().Entries()) {
		return shoalpb.LimitTotal
	}
	return ""
}

func (st *Store) exceedsMemory(quarters uint64) bool {
	budget := st.queueBudget()
	return quota.Free(st.quotas.Total().Entries(), budget) >= (budget/8+inTransitEntries)/4*quarters
}

func (st *Store) exceeds(quarters uint64) bool {
	beyond := quota.Free(st.tails.total.bytes, st.tails.budget)
	if st.HasQuotas() {
		beyond = quota.Free(st.room.used, st.room.limits.Limit)
	}
	return st.exceedsMemory(quarters) || beyond >= (st.tails.budget/8+inTransitBytes)/4*quarters
}

// IsOverfull reports whether the shard has taken as much beyond its limits as it can.
func (st *Store) IsOverfull() bool { return st.exceeds(inTransit) }

// MayRefuse reports whether the shard refuses the messages for a queue with a Shortage. Then NoteRefusal must follow.
func (st *Store) MayRefuse() bool {
	return st.rules.RefusesWholeMessages && (st.now.Clock < st.refusesUntil || st.IsOverfull())
}

// NoteRefusal records that the shard has refused a message. isOverfull says that a history is.
func (st *Store) NoteRefusal(isOverfull bool) {
	if isOverfull || st.IsOverfull() {
		st.file.Changed()
		st.refusesUntil = st.now.Clock + refusalMs
	}
}

// dropUnstoppable loses a message that no stop keeps away from a queue, if that has no room for it.
func (st *Store) dropUnstoppable(h Handle, e Entry) (dropped bool) {
	if !st.keepsAll(h) || e.HeadOnly || e.Message.GetQos() > 0 && (!e.IsEvent || !st.exceeds(reserve)) {
		return false
	}
	limit := st.Shortage(h)
	if limit != "" {
		st.lose(h, Loss{Reason: loss.QueueFull, Count: 1, Limit: limit, Message: e.Message})
	}
	return limit != ""
}
