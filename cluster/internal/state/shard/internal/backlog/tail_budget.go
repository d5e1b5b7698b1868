package backlog

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file limits tails: by their sessions' own limits, and until the first Room (room.go) by the shard's disk budget.
//
// The budget is shared like the limit for all queues (budget.go). Beyond its share, a tail that drops its oldest messages
// still accepts a record, and adds its length to the debt. Every record that leaves a tail lowers the debt, and the longest
// tail of the largest user pays the rest. So a lower budget deletes nothing by itself.

// DiskUsage has the fields of shard.DiskUsage.
type DiskUsage struct {
	Used, Budget   uint64
	Tails, Records int
	MaxByMemory    uint64
}

// DiskUsage returns how much of the disk budget the tails use.
func (st *Store) DiskUsage() DiskUsage {
	x := &st.tails
	records, _ := st.Records()
	return DiskUsage{Used: x.total.bytes, Budget: x.budget, Tails: len(x.list), Records: records, MaxByMemory: x.maxByMemory()}
}

// SetDiskBudget sets the budget that the leader has computed. If other shards need room, it adds debt.
func (st *Store) SetDiskBudget(c *shoalpb.DiskBudget) {
	if !st.rules.DiskBudget || st.HasQuotas() {
		return
	}
	st.file.Changed()
	st.tails.budget = c.Bytes
	st.updateTailSizes()
	if reclaim := min(c.Reclaim, quota.Free(st.tails.total.bytes, c.Bytes)); reclaim > 0 {
		st.tails.debt = max(st.tails.debt, int64(reclaim))
	}
}

// ChargeTails adds up what the tails hold. SettleTails does it, and the end of a restore must.
func (st *Store) ChargeTails() {
	x := &st.tails
	x.total, x.parts = tailUsage{}, 0
	clear(x.byUser)
	for _, t := range x.list {
		t.charged = t.spool.Bytes()
		x.charge(st.payerOf(t.queue).User, t.charged)
		x.parts += uint64(t.spool.Parts())
		st.countRecords(t)
	}
}

// countRecords updates how many records of t count against the limit for all queues.
func (st *Store) countRecords(t *tail) {
	count := 0
	if st.limits.QueuedCountsTails {
		count = min(max(t.len()-t.owed, 0), MaxLimit)
	}
	if count != t.counted {
		st.quotas.CountQueued(st.payerOf(t.queue), count-t.counted, 0)
		t.counted = count
	}
}

// diskBudget returns what the tails may hold. It is below the proposed budget if their parts are so small that the
// manifests would take too much memory.
func (st *Store) diskBudget() uint64 {
	x := &st.tails
	if x.parts > x.sizes.MaxParts()/2 {
		return min(x.budget, x.maxByMemory())
	}
	return x.budget
}

func (x *tailTable) maxByMemory() uint64 {
	if x.parts == 0 {
		return shoalpb.NoLimit
	}
	return x.total.bytes / x.parts * x.sizes.MaxParts()
}

// diskRoom returns how many more bytes of records a queue may have without making a tail drop any.
func (st *Store) diskRoom(h Handle) uint64 {
	if st.HasQuotas() {
		return st.roomLeft(h)
	}
	all, user, own := st.tails.total.bytes, st.tails.byUser[st.payerOf(h.Queue).User].bytes, uint64(0)
	if t := h.tail(); t != nil {
		own = t.spool.Bytes()
		all, user = quota.Free(all, t.charged)+own, quota.Free(user, t.charged)+own
	}
	return quota.FairRoom(quota.Free(st.diskBudget(), all), user, own, shoalpb.NoLimit)
}

// tailRoom is Room for a queue with a tail. It assumes that new messages are like the queued ones.
func (st *Store) tailRoom(h Handle) int {
	each := uint64(h.Bytes()/max(h.Len(), 1) + recordOverhead)
	room := max(int(min((st.diskRoom(h)+each-1)/each, MaxLimit)), h.reserveLeft())
	if st.limits.QueuedCountsTails {
		return min(room, st.memoryRoom(h))
	}
	return room
}

// reserveLeft returns how many more messages q may have whatever other queues hold. It is negative beyond the reserve.
func (h Handle) reserveLeft() int {
	if h.Bytes() > MaxReservedBytes {
		return -1
	}
	return h.reservedRoom(0) - h.Len() + h.lightLen()
}

// offerRecord is Offer for a queue with a tail.
func (st *Store) offerRecord(h Handle, b **body.Body, e Entry) Placement {
	t, size := h.tail(), e.size(*b)
	replaces, ok := st.makeOwnRoom(h, size)
	if !ok {
		return st.Refuse(h, e.Message, st.ownLimitReached(h, size))
	}
	credit, owes := true, false
	if st.limits.QueuedCountsTails {
		credit, owes = st.creditFor(h, 0)
	}
	if !credit && st.memoryRoom(h) <= 0 && !st.mayExceedMemory(h) {
		return st.Refuse(h, e.Message, shoalpb.LimitTotal)
	}
	full := st.diskRoom(h) == 0
	if full && !st.mayExceedDiskShare(h) {
		return st.Refuse(h, e.Message, st.diskLimit(h))
	}
	before := t.spool.Bytes()
	placement := st.Force(h, b, e)
	if full && h.evicts() {
		st.tails.debt += int64(t.spool.Bytes() - before)
	}
	if replaces {
		t.overLimit = true
	} else if owes {
		st.debt++
	}
	return placement
}

// mayExceedDiskShare reports whether a queue accepts a message for which it has no room on disk. A queue that blocks takes
// those that were in transit.
func (st *Store) mayExceedDiskShare(h Handle) bool {
	used, budget := st.tails.total.bytes, st.diskBudget()
	if st.HasQuotas() {
		used, budget = quota.Free(st.room.used, st.room.limits.Limit), st.tails.budget/8
	} else {
		budget += budget / 8
	}
	return h.evicts() || st.keepsAll(h) || h.reserveLeft() > 0 || h.Blocks() && used < budget+inTransitBytes
}

// makeOwnRoom is makeRoom for the own limits of a queue with a tail. replaces says that older messages have to go for the
// new one. dropExcess does that later, because they may not be in the head yet.
func (st *Store) makeOwnRoom(h Handle, size int) (replaces, ok bool) {
	l, isAbove := st.limitsFor(h, size), st.isAboveLimits(h) && !h.tail().overLimit
	for !h.Blocks() && (h.Len() >= l.Messages || h.Bytes()+size > l.Bytes) {
		seq, r := h.head.OldestUnsent()
		switch mayDrop := h.mayDropUnsent(l, size); {
		case mayDrop && !isAbove:
			return true, true
		case mayDrop: // dropExcess would drop all that is above the limits
			if seq, r = h.head.OldestDroppable(); r == nil {
				return false, false
			}
			if h.isSpare(r.Flag) { // it has raised the limits
				l.Messages, l.Bytes = l.Messages-1, l.Bytes-queue.EntrySize(int(r.Body.Size), r.From, r.Flag)
			}
			st.dropOldest(h, seq, r, st.ownLimitReached(h, size))
		case r != nil && st.hasExpired(h, r):
			st.Lose(h, seq, loss.Expired)
		default:
			return false, false
		}
		st.closeHoles(h)
	}
	return false, true
}

// excess returns how many of the oldest messages and bytes have to go from a queue with a tail, and for which limit.
func (st *Store) excess(h Handle) (messages, bytes int, limit shoalpb.Limit) {
	t := h.tail()
	switch l := st.withLoan(h, st.Limits(h)); {
	case !h.DropsOldest():
		return 0, 0, ""
	case t.overLimit && h.Len() > l.Messages:
		return h.Len() - l.Messages, 0, shoalpb.LimitMessages
	case t.overLimit && h.Bytes() > l.Bytes:
		return 0, h.Bytes() - l.Bytes, shoalpb.LimitBytes
	case !h.evicts():
		return 0, 0, ""
	}
	return t.owed, 0, shoalpb.LimitTotal
}

// dropExcess drops the oldest entry, or else the oldest part if all of it has to go. It reports whether it did.
func (st *Store) dropExcess(h Handle) bool {
	t := h.tail()
	if !t.overLimit && t.owed == 0 {
		return false
	}
	st.touch(h)
	messages, bytes, limit := st.excess(h)
	seq, r := h.head.OldestDroppable()
	switch {
	case messages+bytes == 0 || r == nil && t.len() == 0:
		t.overLimit, t.owed = false, 0
		st.closeHoles(h)
		return false
	case r != nil:
		st.dropOldest(h, seq, r, limit)
		st.closeHoles(h)
		t.owed = max(t.owed-1, 0)
		return true
	}
	front := t.spool.Front()
	if t.spool.Parts() == 0 || front.Len() > uint64(messages) && front.Size >= uint64(bytes) {
		return false
	}
	st.loseRecords(h, t.spool.RemoveFront(), loss.DroppedOldest, limit)
	return true
}

// payDiskDebt drops the oldest messages of the longest tails. The debt is cancelled if no tail can pay it, or if all have
// room again.
func (st *Store) payDiskDebt(all []Tailed) {
	x := &st.tails
	for x.debt != 0 && !st.IsFrozen() {
		if !slices.ContainsFunc(all, func(t Tailed) bool { return t.HasTail() && st.diskRoom(t.Handle) == 0 }) {
			x.debt = 0
		} else if x.debt < 0 { // keep what one payment and its refill have paid ahead
			x.debt = max(x.debt, -int64(min(x.sizes.partBytes, x.sizes.OpenBytes))-int64(x.sizes.headBytes))
			return
		} else if debtor := st.diskDebtor(all); debtor == nil {
			x.debt = 0
		} else {
			st.dropForDisk(debtor.Handle)
			st.ChargeTails()
		}
	}
}

// diskDebtor returns the longest tail of the largest user, among those that may drop records. It returns nil if none may.
func (st *Store) diskDebtor(all []Tailed) (debtor *Tailed) {
	var most uint64
	for i := range all {
		x := &all[i]
		if !x.mayDropForDisk() {
			continue
		}
		if user := st.tails.byUser[st.payerOf(x.Queue).User].bytes; debtor == nil || user > most || user == most && x.tail().charged > debtor.tail().charged {
			debtor, most = x, user
		}
	}
	return debtor
}

// mayDropForDisk reports whether a queue has records to drop, and would still have its reserved messages then.
func (h Handle) mayDropForDisk() bool {
	t := h.tail()
	switch {
	case t.len() == 0 || !h.evicts():
		return false
	case t.spool.Parts() == 0:
		return Handle{Queue: h.Queue}.reserveLeft() < 0 // format 14 has no light entries
	}
	front := t.spool.Front()
	return t.len()-int(front.Len()) >= h.reservedRoom(0) || t.size()-int(front.Size) >= MaxReservedBytes
}

// dropForDisk drops the oldest part of a tail. The unsent entries of the head are older, so they go first: what the client
// gets has one gap, and not one for each part.
func (st *Store) dropForDisk(h Handle) {
	t := h.tail()
	dropEntry := func() bool {
		seq, r := h.head.OldestDroppable()
		if r != nil {
			st.dropOldest(h, seq, r, shoalpb.LimitDisk)
		}
		return r != nil
	}
	switch {
	case t.spool.Parts() == 0:
		for st.tails.debt > 0 && h.mayDropForDisk() {
			st.takeOpenRecord(h)
			dropEntry()
		}
	default:
		// A head from before the tail may be very long. Then it pays alone, as far as it can.
		for h.Unsent() > max(st.tails.sizes.headMessages, 2*maxRefill) && st.tails.debt > 0 {
			before := h.head.Bytes()
			if !dropEntry() {
				break
			}
			st.tails.debt -= int64(before - h.head.Bytes() + recordOverhead)
		}
		if st.tails.debt > 0 {
			for dropEntry() {
			}
			st.loseRecords(h, t.spool.RemoveFront(), loss.DroppedOldest, shoalpb.LimitDisk)
		}
	}
	st.closeHoles(h)
	st.headRefilled(h)
	st.settleTail(h)
}
