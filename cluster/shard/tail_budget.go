package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file limits tails: by their sessions' own limits, and by the shard's disk budget.
//
// The budget is shared like the limit for all queues (budget.go). Beyond its share, a tail with
// QUEUE_POLICY_DROP_OLDEST still accepts a record, and adds its length to the debt. Every record that leaves a tail
// lowers the debt, and the longest tail of the largest user pays the rest. So a lower budget deletes nothing by itself.

// DiskUsage says how much of its disk budget a shard uses, in bytes of records before compression.
type DiskUsage struct {
	Used, Budget   uint64
	Tails, Records int
	// MaxByMemory is the Used at which the manifests take all memory that they may, with parts like the present ones.
	MaxByMemory uint64
}

// DiskUsage returns how much of its disk budget the shard uses.
func (m *machine) DiskUsage() DiskUsage {
	records, _ := m.tails.records()
	return DiskUsage{Used: m.tails.total.bytes, Budget: m.tails.budget, Tails: len(m.tails.list), Records: records, MaxByMemory: m.tails.maxByMemory()}
}

func (m *machine) applyDiskBudget(c *shoalpb.DiskBudget) {
	if !m.rules.DiskBudget {
		return
	}
	m.file.Changed()
	m.tails.budget = c.Bytes
	m.updateTailSizes()
	if reclaim := min(c.Reclaim, quota.Free(m.tails.total.bytes, c.Bytes)); reclaim > 0 {
		m.tails.debt = max(m.tails.debt, int64(reclaim))
	}
}

func (m *machine) notifyDiskUse() {
	if m.eff != nil {
		m.eff.DiskBudgetLow = true
	}
}

// chargeTails adds up what the tails hold.
func (m *machine) chargeTails() {
	x := &m.tails
	x.total, x.parts = tailUsage{}, 0
	clear(x.byUser)
	for _, t := range x.list {
		t.charged = t.spool.Bytes()
		x.charge(m.payerOf(t.session).User, t.charged)
		x.parts += uint64(t.spool.Parts())
		m.countRecords(t)
	}
}

// countRecords updates how many records of t count against the limit for all queues.
func (m *machine) countRecords(t *tail) {
	count := 0
	if m.limits.QueuedCountsTails {
		count = min(max(t.len()-t.owed, 0), maxLimit)
	}
	if count != t.counted {
		m.quotas.CountQueued(m.payerOf(t.session), count-t.counted, 0)
		t.counted = count
	}
}

// diskBudget returns what the tails may hold. It is below the proposed budget if their parts are so small that the
// manifests would take too much memory.
func (m *machine) diskBudget() uint64 {
	x := &m.tails
	if x.parts > x.maxParts()/2 {
		return min(x.budget, x.maxByMemory())
	}
	return x.budget
}

func (x *tailTable) maxParts() uint64 { return max(2*x.sizes.openBytes/spool.PartMemory, minParts) }

func (x *tailTable) maxByMemory() uint64 {
	if x.parts == 0 {
		return NoLimit
	}
	return x.total.bytes / x.parts * x.maxParts()
}

// diskRoom returns how many more bytes of records s may have without making a tail drop any.
func (m *machine) diskRoom(s *session) uint64 {
	all, user, own := m.tails.total.bytes, m.tails.byUser[m.payerOf(s).User].bytes, uint64(0)
	if t := s.tail(); t != nil {
		own = t.spool.Bytes()
		all, user = quota.Free(all, t.charged)+own, quota.Free(user, t.charged)+own
	}
	return quota.FairRoom(quota.Free(m.diskBudget(), all), user, own, NoLimit)
}

// tailRoom is queueRoom for a session with a tail. It assumes that new messages are like the queued ones.
func (m *machine) tailRoom(s *session) int {
	each := uint64(s.queuedBytes()/max(s.queued(), 1) + recordOverhead)
	room := max(int(min((m.diskRoom(s)+each-1)/each, maxLimit)), s.reserveLeft())
	if m.limits.QueuedCountsTails {
		return min(room, m.memoryRoom(s))
	}
	return room
}

// reserveLeft returns how many more messages s may have whatever other queues hold. It is negative beyond the reserve.
func (s *session) reserveLeft() int {
	if s.queuedBytes() > maxReservedBytes {
		return -1
	}
	return s.reservedRoom(0) - s.queued()
}

// isTailBlocking reports whether publishers have to wait because a limit for all tails is near.
func (m *machine) isTailBlocking(s *session) bool {
	return s.reserveLeft() <= 0 && m.diskRoom(s) <= min(m.tails.budget/16, inTransitBytes) ||
		m.limits.QueuedCountsTails && m.memoryRoom(s) < s.queued()/4
}

// enqueueRecord is enqueue for a session with the tail t.
func (m *machine) enqueueRecord(t *tail, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) (rejected bool) {
	s := t.session
	_, _, size := messageInfo(*b, message)
	replaces, ok := m.makeOwnRoom(s, size)
	if !ok {
		return m.refuseEntry(s, message, m.ownLimitReached(s, size))
	}
	credit, owes := true, false
	if m.limits.QueuedCountsTails {
		credit, owes = m.creditFor(s, 0)
	}
	if !credit && m.memoryRoom(s) <= 0 {
		return m.refuseEntry(s, message, LimitTotal)
	}
	full := m.diskRoom(s) == 0
	if full && !m.mayExceedDiskShare(s) {
		return m.refuseEntry(s, message, LimitDisk)
	}
	before := t.spool.Bytes()
	m.pushEntry(s, b, message, from, flag)
	if full && s.dropsOldest() {
		m.tails.debt += int64(t.spool.Bytes() - before)
	}
	if replaces {
		t.overLimit = true
	} else if owes {
		m.debt++
	}
	return false
}

// mayExceedDiskShare reports whether s accepts a message for which it has no room on disk. A queue that blocks takes
// those that were in transit.
func (m *machine) mayExceedDiskShare(s *session) bool {
	budget := m.diskBudget()
	return s.dropsOldest() || s.reserveLeft() > 0 || s.blocks() && m.tails.total.bytes < budget+budget/8+inTransitBytes
}

// makeOwnRoom is makeRoom for the own limits of a session with a tail. replaces says that older messages have to go for the
// new one. dropExcess does that later, because they may not be in the head yet.
func (m *machine) makeOwnRoom(s *session, size int) (replaces, ok bool) {
	l := m.limitsOf(s)
	for !s.blocks() && (s.queued() >= l.messages || s.queuedBytes()+size > l.bytes) {
		if s.mayDropUnsent(l, size) {
			return true, true
		}
		seq, r := s.queue.OldestUnsent()
		if r == nil || !m.hasExpired(s, r) {
			return false, false
		}
		m.dropOldest(s, seq, r, m.ownLimitReached(s, size))
		m.closeHoles(s)
	}
	return false, true
}

// excess returns how many of the oldest messages and bytes have to go from the queue with the tail t, and for which limit.
func (m *machine) excess(t *tail) (messages, bytes int, limit QueueLimit) {
	s := t.session
	switch l := m.limitsOf(s); {
	case !s.dropsOldest():
		return 0, 0, ""
	case t.overLimit && s.queued() > l.messages:
		return s.queued() - l.messages, 0, LimitMessages
	case t.overLimit && s.queuedBytes() > l.bytes:
		return 0, s.queuedBytes() - l.bytes, LimitBytes
	}
	return t.owed, 0, LimitTotal
}

// dropExcess drops the oldest entry, or else the oldest part if all of it has to go. It reports whether it did.
func (m *machine) dropExcess(t *tail) bool {
	if !t.overLimit && t.owed == 0 {
		return false
	}
	s := t.session
	m.file.Touch(s)
	messages, bytes, limit := m.excess(t)
	seq, r := s.queue.OldestDroppable()
	switch {
	case messages+bytes == 0 || r == nil && t.len() == 0:
		t.overLimit, t.owed = false, 0
		m.closeHoles(s)
		return false
	case r != nil:
		m.dropOldest(s, seq, r, limit)
		m.closeHoles(s)
		t.owed = max(t.owed-1, 0)
		return true
	}
	front := t.spool.Front()
	if t.spool.Parts() == 0 || front.To-front.From > uint64(messages) && front.Size >= uint64(bytes) {
		return false
	}
	m.loseRecords(t, t.spool.RemoveFront(), string(limit))
	return true
}

// payDiskDebt drops the oldest messages of the longest tails. The debt is cancelled if no tail can pay it, or if all have
// room again.
func (m *machine) payDiskDebt() {
	x := &m.tails
	for x.debt != 0 && !m.tailsAreFrozen() {
		if !slices.ContainsFunc(x.list, func(t *tail) bool { return m.diskRoom(t.session) == 0 }) {
			x.debt = 0
		} else if x.debt < 0 { // keep what one payment and its refill have paid ahead
			x.debt = max(x.debt, -int64(min(x.sizes.partBytes, x.sizes.openBytes))-int64(x.sizes.headBytes))
			return
		} else if t := m.diskDebtor(); t == nil {
			x.debt = 0
		} else {
			m.dropForDisk(t)
			m.chargeTails()
		}
	}
}

// diskDebtor returns the longest tail of the largest user, among those that may drop records. It returns nil if none may.
func (m *machine) diskDebtor() (debtor *tail) {
	var most uint64
	for _, t := range m.tails.list {
		if !t.mayDropForDisk() {
			continue
		}
		if user := m.tails.byUser[m.payerOf(t.session).User].bytes; debtor == nil || user > most || user == most && t.charged > debtor.charged {
			debtor, most = t, user
		}
	}
	return debtor
}

// mayDropForDisk reports whether t has something to drop, and would still have its reserved messages then.
func (t *tail) mayDropForDisk() bool {
	s := t.session
	switch {
	case t.len() == 0 || !s.dropsOldest():
		return false
	case t.spool.Parts() == 0:
		return s.reserveLeft() < 0
	}
	front := t.spool.Front()
	return t.len()-int(front.To-front.From) >= s.reservedRoom(0) || t.size()-int(front.Size) >= maxReservedBytes
}

// dropForDisk drops the oldest part of t. The unsent entries of the head are older, so they go first: what the client
// gets has one gap, and not one for each part.
func (m *machine) dropForDisk(t *tail) {
	s := t.session
	m.file.Touch(s)
	dropEntry := func() bool {
		seq, r := s.queue.OldestDroppable()
		if r != nil {
			m.dropOldest(s, seq, r, LimitDisk)
		}
		return r != nil
	}
	switch {
	case t.spool.Parts() == 0:
		for m.tails.debt > 0 && t.mayDropForDisk() {
			m.takeOpenRecord(t)
			dropEntry()
		}
	default:
		// A head from before the tail may be very long. Then it pays alone, as far as it can.
		for s.unsent() > max(m.tails.sizes.headMessages, 2*maxRefill) && m.tails.debt > 0 {
			before := s.queue.Bytes()
			if !dropEntry() {
				break
			}
			m.tails.debt -= int64(before - s.queue.Bytes() + recordOverhead)
		}
		if m.tails.debt > 0 {
			for dropEntry() {
			}
			m.loseRecords(t, t.spool.RemoveFront(), string(LimitDisk))
		}
	}
	m.closeHoles(s)
	m.headRefilled(s)
	m.settleTail(t)
}
