package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file applies the proposals for the tails of long queues, and shows tails to the leader.

func (m *machine) applyDiskBudget(c *shoalpb.DiskBudget) { m.queues.SetDiskBudget(c) }

func (m *machine) applyRefill(c *shoalpb.Refill) {
	if s := sessionOf(m.queues.FindTail(c.Spool)); s != nil {
		m.queues.Refill(m.handle(s), c)
	}
}

func (m *machine) applySkip(c *shoalpb.Skip) {
	if s := sessionOf(m.queues.FindTail(c.Spool)); s != nil {
		m.queues.Skip(m.handle(s), c.From)
	}
}

// settleTails ends each log entry.
func (m *machine) settleTails() {
	for row := range m.queues.Tails {
		m.tailed = append(m.tailed, m.tailedOf(sessionOf(row)))
	}
	m.queues.SettleTails(m.tailed)
	m.tailed = truncate(m.tailed)
	if m.settle(); m.queues.NoteRoomUsed() {
		m.notifyDiskUse()
	}
}

func (m *machine) tailedOf(s *session) backlog.Tailed {
	x := backlog.Tailed{Handle: m.handle(s)}
	if x.Role == backlog.SetAside {
		if owner := m.sessions.byClient[connectorOf(s.client)]; owner != nil {
			x.Connector = &owner.queue
		}
	}
	return x
}

func (m *machine) notifyDiskUse() {
	if m.eff != nil {
		m.eff.DiskBudgetLow = true
	}
}

// Refill is a tail whose head needs records of sealed parts. The leader reads them and proposes a shoalpb.Refill.
type Refill struct {
	Client string
	// The records From <= n < To of Spool may be read.
	Spool, From, To uint64
	// Messages and Bytes are the room in the head. A single record may be larger.
	Messages, Bytes int
	// End is the offset that the next new record will get. Rewrites belongs into the shoalpb.Refill.
	End, Rewrites uint64
}

// Refills visits the tails that want a refill now.
func (m *machine) Refills(yield func(Refill) bool) {
	for row := range m.queues.Tails {
		if h := m.handle(sessionOf(row)); m.wantsRefill(h) && !yield(Refill(m.queues.WantedRefill(h))) {
			return
		}
	}
}

// wantsRefill lets a refill wait that may make more messages due, until the earlier ones are on their way.
func (m *machine) wantsRefill(h backlog.Handle) bool {
	diverts := !m.rules.SafeMoves && h.Role != backlog.Leftover && len(h.LeftShares()) > 0
	return m.queues.WantsRefill(h) && (!diverts || !m.HasDue() && !m.HasFullOutbox())
}

// DiskUsage says how much of its disk budget a shard uses, in bytes of records before compression.
type DiskUsage struct {
	Used, Budget   uint64
	Tails, Records int
	// MaxByMemory is the Used at which the manifests take all memory that they may, with parts like the present ones.
	MaxByMemory uint64
}

// DiskUsage returns how much of its disk budget the shard uses.
func (m *machine) DiskUsage() DiskUsage { return DiskUsage(m.queues.DiskUsage()) }

// Tail is the tail of a queue at one moment. It stays valid without the lock.
type Tail struct {
	spool.View
	Marks *shoalpb.TailMarks
	// Cutting: the next refills will remove more records for a Cut.
	Cutting bool
}

// Tail returns the tail of a client's queue, or false if there is none.
func (m *machine) Tail(client string) (t Tail, ok bool) {
	s := m.sessions.byClient[client]
	if s == nil || !s.queue.HasTail() {
		return Tail{}, false
	}
	t.View, t.Marks, t.Cutting = s.queue.TailView()
	return t, true
}

// IsRemoved reports whether the record at an offset no longer belongs to the tail with these marks.
func IsRemoved(marks *shoalpb.TailMarks, offset uint64) bool { return backlog.IsRemoved(marks, offset) }

// Tails visits the clients whose tails have records, with the IDs of the spools.
func (m *machine) Tails(yield func(client string, spool uint64) bool) {
	for row := range m.queues.Tails {
		s := sessionOf(row)
		if id, _ := s.queue.TailUsage(); s.queue.TailLen() > 0 && !yield(s.client, id) {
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
