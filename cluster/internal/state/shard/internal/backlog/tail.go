package backlog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A long queue has a head, and behind it a tail: a spool with all newer messages. A record gets its number when it enters
// the head, so everything that sends and acknowledges sees only the head. cluster/internal/state/spool/DESIGN.md has the reasons.
//
// This file has the life of a tail. tail_spill.go decides when one starts, tail_refill.go moves records to the head, and
// tail_budget.go limits them.

// tail is part of its session's row: touch the session before changing a replicated field.
type tail struct {
	queue *Queue
	row   statefile.Object
	spool *spool.Spool

	// These are replicated: see shoalpb.TailRow.
	cutBefore uint64
	owed      int
	overLimit bool
	marks     *shoalpb.TailMarks

	// charged is this tail's part of tailTable.total.bytes. counted is how many of its records count in the quota.Book:
	// see ShardLimits.QueuedCountsTails.
	charged uint64
	counted int
	// wantsMore asks for a refill although the head is full: see ReachIntoTail. It is not replicated.
	wantsMore bool
}

// tailTable has the tails of a shard.
type tailTable struct {
	// budget and debt are replicated: see tail_budget.go.
	budget uint64
	debt   int64

	list  []*tail // by the IDs of their spools
	sizes tailSizes
	// total and byUser have the bytes at the end of the last log entry. So what one tail gets of a message does not
	// decide whether another one gets it: the order of sessions differs between replicas.
	total  tailUsage
	byUser map[uint64]tailUsage
	parts  uint64 // sealed parts at that time
}

type tailUsage struct{ tails, bytes uint64 }

func (x *tailTable) charge(user, bytes uint64) {
	u := x.byUser[user]
	x.byUser[user] = tailUsage{u.tails + 1, u.bytes + bytes}
	x.total = tailUsage{x.total.tails + 1, x.total.bytes + bytes}
}

// search returns the place in list for the ID of a spool, and whether its tail is there.
func (x *tailTable) search(id uint64) (int, bool) {
	return slices.BinarySearchFunc(x.list, id, func(t *tail, id uint64) int { return cmp.Compare(t.spool.ID(), id) })
}

// len, size and inQuota accept a nil tail.
func (t *tail) len() int {
	if t == nil {
		return 0
	}
	return t.spool.Len()
}

func (t *tail) size() int {
	if t == nil {
		return 0
	}
	return t.spool.Size()
}

func (t *tail) inQuota() int {
	if t == nil {
		return 0
	}
	return t.counted
}

// HasTail reports whether new messages become records. A tail may be empty.
func (q *Queue) HasTail() bool { return q.tail() != nil }

// TailLen returns the number of records in the tail.
func (q *Queue) TailLen() int { return q.tail().len() }

// TailUsage returns the ID of the tail's spool, and what it takes of the disk budget. Both are 0 without a tail.
func (q *Queue) TailUsage() (id, bytes uint64) {
	if t := q.tail(); t != nil {
		return t.spool.ID(), t.spool.Bytes()
	}
	return 0, 0
}

// TailEnd returns the offset that the next record will get, 0 without a tail.
func (q *Queue) TailEnd() uint64 {
	if t := q.tail(); t != nil {
		return t.spool.End()
	}
	return 0
}

// TailMarks returns the marks of the tail, nil without one. They change with it.
func (q *Queue) TailMarks() *shoalpb.TailMarks {
	if t := q.tail(); t != nil {
		return t.marks
	}
	return nil
}

// TailView returns a copy of the outline of the tail, which q must have. cutting says that a Cut is not complete.
func (q *Queue) TailView() (v spool.View, marks *shoalpb.TailMarks, cutting bool) {
	t := q.tail()
	return t.spool.View(), proto.CloneOf(t.marks), t.cutBefore > 0
}

// Tails visits the sessions with tails, in the order of their spools.
func (st *Store) Tails(yield func(statefile.Object) bool) {
	for _, t := range st.tails.list {
		if !yield(t.row) {
			return
		}
	}
}

// FindTail returns the session whose tail has a spool, or nil.
func (st *Store) FindTail(id uint64) statefile.Object {
	if i, ok := st.tails.search(id); ok {
		return st.tails.list[i].row
	}
	return nil
}

// Records returns how many records all tails have, and how many of them count in the quota.Book.
func (st *Store) Records() (all, counted int) {
	for _, t := range st.tails.list {
		all, counted = all+t.spool.Len(), counted+t.counted
	}
	return all, counted
}

// startTail gives a queue an empty tail, whatever the limits say.
func (st *Store) startTail(h Handle) *tail {
	st.touch(h)
	t := &tail{queue: h.Queue, row: h.Row, spool: st.spools.Create(st.now.WallUs), marks: &shoalpb.TailMarks{}}
	h.set(h.own(), t)
	st.tails.list = append(st.tails.list, t)
	st.tails.charge(st.payerOf(h.Queue).User, 0)
	st.changes.DiskUseRose = true
	return t
}

// appendRecord adds a message to a tail, which it starts if there is none. No limit applies.
func (st *Store) appendRecord(h Handle, r spool.Record) {
	t := h.tail()
	if t == nil {
		t = st.startTail(h)
	}
	before := t.spool.Bytes()
	t.spool.Append(&r, st.tails.sizes.BlockBytes)
	if st.touch(h); h.mayPurge(r.Flag) {
		t.marks.DeniedBytes += t.spool.Bytes() - before
	}
	t.mark(r.Flag.QoS() == 0, r.From.ShareName(), t.spool.End())
	if t.spool.OpenBytes() >= st.tails.sizes.partBytes {
		t.spool.Seal()
		st.changes.DiskUseRose = true
	}
	st.changes.Enqueued++
	st.countRecords(t)
}

// endTail removes the tail of a queue, if it has one. It returns the number of its records, which the caller must count.
func (st *Store) endTail(h Handle) (records uint64) {
	t := h.tail()
	if t == nil {
		return 0
	}
	st.touch(h)
	st.report(h, Event{Kind: CursorMoved, To: t.spool.End()})
	records = uint64(t.len() - st.forgetRemoved(t, 0, t.spool.End()))
	h.set(h.own(), nil)
	st.spools.Delete(t.spool)
	st.countRecords(t)
	i, _ := st.tails.search(t.spool.ID())
	st.tails.list = slices.Delete(st.tails.list, i, i+1)
	return records
}

// Tailed is a queue with a tail.
type Tailed struct {
	Handle
	// Connector is the queue of the connector that has set these messages aside, if there is one.
	Connector *Queue
}

// SettleTails ends each log entry. It does all that must happen in a fixed order of tails. all has the sessions of Tails,
// in that order.
func (st *Store) SettleTails(all []Tailed) {
	if st.tails.total.tails == 0 {
		return
	}
	parts := st.tails.parts
	if !st.IsFrozen() {
		for _, x := range slices.Backward(all) {
			st.settleTail(x.Handle)
		}
	}
	if st.spools.LimitOpen(st.tails.sizes.OpenBytes, st.now.Clock) {
		st.changes.DiskUseRose = true
	}
	if st.ChargeTails(); st.HasQuotas() {
		st.limitParts(all, parts)
		st.tails.debt = 0
	} else {
		st.yieldSetAside(all)
		st.payDiskDebt(all)
	}
}

// settleTail fills a head from the records in memory, and ends a tail that is not needed any more.
func (st *Store) settleTail(h Handle) {
	t := h.tail()
	cursor := t.spool.Cursor()
	for st.trimFront(h); t.len() > 0 && t.spool.Parts() == 0 && !h.HoldsTail; st.trimFront(h) {
		if messages, bytes, _ := st.headRoom(h); messages <= 0 || bytes <= 0 {
			break
		}
		st.takeOpenRecord(h)
	}
	if t.spool.Cursor() != cursor {
		st.headRefilled(h)
	}
	if t.len() > 0 {
		return
	}
	if _, _, low := st.headRoom(h); low && !st.isOutOfMemory(h) { // or any number of heads could grow through brief tails
		st.endTail(h)
	}
}
