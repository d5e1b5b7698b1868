package shard

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A long queue has a head, which is session.queue, and behind it a tail: a spool with all newer messages. A record
// gets its number when it enters the head, so everything that sends and acknowledges sees only the head.
// cluster/internal/spool/DESIGN.md has the reasons.
//
// This file has the life of a tail. tail_spill.go decides when one starts, tail_refill.go moves records to the head,
// tail_budget.go limits them, and tail_cut.go removes them for operators.

// tail is part of its session's row: touch the session before changing a replicated field.
type tail struct {
	session *session
	spool   *spool.Spool

	// These are replicated: see shoalpb.TailRow.
	cutBefore uint64
	owed      int
	overLimit bool
	marks     *shoalpb.TailMarks

	// charged is this tail's part of tailTable.total.bytes. counted is how many of its records count in
	// machine.quotas: see Limits.QueuedCountsTails.
	charged uint64
	counted int
	// wantsMore asks for a refill although the head is full: see reachIntoTail.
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

// find returns the tail with a spool, or nil.
func (x *tailTable) find(id uint64) *tail {
	if i, ok := x.search(id); ok {
		return x.list[i]
	}
	return nil
}

// records returns how many records all tails have, and how many of them count in machine.quotas.
func (x *tailTable) records() (all, counted int) {
	for _, t := range x.list {
		all, counted = all+t.spool.Len(), counted+t.counted
	}
	return all, counted
}

// tail returns the tail of s, nil if it has none. A tail may be empty.
func (s *session) tail() *tail {
	if s.extra == nil {
		return nil
	}
	return s.extra.tail
}

// queued returns the number of messages in the head and the tail, and queuedBytes their size.
func (s *session) queued() int      { return s.queue.Len() + s.tail().len() }
func (s *session) queuedBytes() int { return s.queue.Bytes() + s.tail().size() }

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

// startTail gives s an empty tail, whatever the limits say.
func (m *machine) startTail(s *session) *tail {
	m.file.Touch(s)
	t := &tail{session: s, spool: m.spools.Create(m.wallUs), marks: &shoalpb.TailMarks{}}
	s.ensureExtra().tail = t
	m.tails.list = append(m.tails.list, t)
	m.tails.charge(m.payerOf(s).User, 0)
	m.notifyDiskUse()
	return t
}

// appendRecord adds a message to the tail of s, which it starts if there is none. No limit applies.
func (m *machine) appendRecord(s *session, r spool.Record) {
	t := s.tail()
	if t == nil {
		t = m.startTail(s)
	}
	t.spool.Append(&r, m.tails.sizes.blockBytes)
	m.file.Touch(s)
	t.mark(&r)
	if t.spool.OpenBytes() >= m.tails.sizes.partBytes {
		t.spool.Seal()
		m.notifyDiskUse()
	}
	m.counters.Enqueued++
	m.countRecords(t)
}

// moveTail gives the tail of from to a session of the same payer that has none.
func (m *machine) moveTail(from, to *session) {
	m.file.Touch(from)
	m.file.Touch(to)
	t := from.tail()
	from.extra.tail, to.ensureExtra().tail, t.session = nil, t, to
}

// endTail removes the tail of s, if it has one. It returns the number of its records, which the caller must count.
func (m *machine) endTail(s *session) (records int) {
	t := s.tail()
	if t == nil {
		return 0
	}
	m.file.Touch(s)
	m.releaseReplays(s, t.spool.End())
	records, s.extra.tail = t.len()-m.forgetRemoved(t, 0, t.spool.End()), nil
	m.spools.Delete(t.spool)
	m.countRecords(t)
	i, _ := m.tails.search(t.spool.ID())
	m.tails.list = slices.Delete(m.tails.list, i, i+1)
	return records
}

// tailsAreFrozen reports whether no record may leave a tail now.
func (m *machine) tailsAreFrozen() bool { return m.isPaused() || m.sessions.loading != nil }

// settleTails ends each log entry. It does all that must happen in a fixed order of tails.
func (m *machine) settleTails() {
	if m.tails.total.tails == 0 {
		return
	}
	if !m.tailsAreFrozen() {
		for i := len(m.tails.list) - 1; i >= 0; i-- { // a tail may end
			m.settleTail(m.tails.list[i])
		}
	}
	if m.spools.LimitOpen(m.tails.sizes.openBytes, m.clock) {
		m.notifyDiskUse()
	}
	m.chargeTails()
	m.yieldSetAside()
	m.payDiskDebt()
	for _, t := range m.tails.list {
		if t.session.blocks() {
			m.updateBlocking(t.session)
		}
		if m.eff != nil && m.wantsRefill(t) {
			m.eff.RefillWanted = true
		}
	}
}

// settleTail fills a head from the records in memory, and ends a tail that is not needed any more.
func (m *machine) settleTail(t *tail) {
	s, cursor := t.session, t.spool.Cursor()
	for m.trimFront(t); t.len() > 0 && t.spool.Parts() == 0; m.trimFront(t) {
		if messages, bytes, _ := m.headRoom(t); messages <= 0 || bytes <= 0 {
			break
		}
		m.takeOpenRecord(t)
	}
	if t.spool.Cursor() != cursor {
		m.headRefilled(s)
	}
	if t.len() > 0 {
		return
	}
	if _, _, low := m.headRoom(t); low && !m.isOutOfMemory(s) { // or any number of heads could grow through brief tails
		m.endTail(s)
		m.updateReplayReady(s)
		m.updateBlocking(s)
	}
}

func (t *tail) row() *shoalpb.TailRow {
	if t == nil {
		return nil
	}
	return &shoalpb.TailRow{Spool: t.spool.ID(), CutBeforeMs: t.cutBefore, Owed: uint64(t.owed), OverLimit: t.overLimit, Marks: t.marks}
}

// restoreTail gives s its tail, if row is not nil. The spools are restored before.
func (m *machine) restoreTail(s *session, row *shoalpb.TailRow) error {
	if row == nil {
		return nil
	}
	t := &tail{
		session: s, spool: m.spools.Find(row.Spool),
		cutBefore: row.CutBeforeMs, owed: int(row.Owed), overLimit: row.OverLimit, marks: cmp.Or(row.Marks, &shoalpb.TailMarks{}),
	}
	i, taken := m.tails.search(row.Spool)
	if t.spool == nil || taken {
		return fmt.Errorf("spool %d is missing, or belongs to another session: %w", row.Spool, statefile.ErrCorrupt)
	}
	s.ensureExtra().tail = t
	m.tails.list = slices.Insert(m.tails.list, i, t)
	return nil
}

// Tail is the tail of a queue at one moment. It stays valid without the lock.
type Tail struct {
	spool.View
	Marks *shoalpb.TailMarks
	// Cutting: the next refills will remove more records for a Cut.
	Cutting bool
}

// Tail returns the tail of a client's queue, or false if there is none.
func (m *machine) Tail(client string) (Tail, bool) {
	s := m.sessions.byClient[client]
	if s == nil || s.tail() == nil {
		return Tail{}, false
	}
	t := s.tail()
	return Tail{View: t.spool.View(), Marks: proto.CloneOf(t.marks), Cutting: t.cutBefore > 0}, true
}

// Tails visits the clients whose tails have records, with the IDs of the spools.
func (m *machine) Tails(yield func(client string, spool uint64) bool) {
	for _, t := range m.tails.list {
		if t.len() > 0 && !yield(t.session.client, t.spool.ID()) {
			return
		}
	}
}

// SpoolBlock returns the block of a spool that has an offset, if it is in memory. It has the records from <= n < to.
// data is read only, and stays valid without the lock.
func (m *machine) SpoolBlock(id, offset uint64) (from, to uint64, data []byte, ok bool) {
	s := m.spools.Find(id)
	if s == nil {
		return 0, 0, nil, false
	}
	b, ok := s.Block(offset)
	return b.From, b.To, b.Data, ok
}
