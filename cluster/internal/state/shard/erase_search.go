package shard

import (
	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file shows the leader all places that hold messages, so that it can find those to erase.

// IsFrozen reports whether an Erase would have no effect now, because slots move or a backup is loaded.
func (m *machine) IsFrozen() bool { return m.queues.IsFrozen() }

// DueMark returns a number that is above those of all due messages so far.
func (m *machine) DueMark() uint64 { return m.due.Next() }

// HasDispatched reports whether no message from before a DueMark waits for a Dispatch.
func (m *machine) HasDispatched(mark uint64) bool {
	has := true
	m.Due(func(d Due) bool {
		has = d.ID >= mark
		return false
	})
	return has
}

// AwaitOutboxes returns a function that reports whether the targets have answered all that the outboxes have now.
func (m *machine) AwaitOutboxes() (isDone func() bool) { return m.outboxes.Await() }

// Holder is a session with messages, or a history.
type Holder struct {
	Client string
	// History is the name of a history, and "" for a queue.
	History       string
	IsDeadLetters bool
	// Entries is the length of the head. Spool is the ID of the history or the tail, 0 for none, and End its end.
	Entries    int
	Spool, End uint64
	// Awaits: live messages of the topics in question wait for the retained ones, and will enter the queue soon.
	Awaits bool
}

func (m *machine) holderOfMessages(s *session) Holder {
	h := Holder{Client: s.client, IsDeadLetters: m.roleOf(s) == backlog.SetAside, Entries: s.queue.Len()}
	if records := m.spoolOf(s); records != nil && records.Len() > 0 {
		h.Spool, h.End = records.ID(), records.End()
	}
	return h
}

// NextHistory returns the first history whose session has this Client Identifier or a later one.
func (m *machine) NextHistory(client string) (h Holder, ok bool) {
	for x := range m.histories.All {
		if s := sessionOf(x.Row()); s.client >= client {
			h = m.holderOfMessages(s)
			h.History = x.Definition().Name
			return h, true
		}
	}
	return h, false
}

// Queues visits the sessions from a Client Identifier on, in order, except those of histories.
func (m *machine) Queues(client string, hasTopic func(string) bool, yield func(Holder) bool) {
	m.sessions.sorted.From(client, func(s *session) bool {
		if s.history() != nil {
			return true
		}
		h := m.holderOfMessages(s)
		for name := range s.sends().HeldTopics() {
			h.Awaits = h.Awaits || hasTopic(name)
		}
		return yield(h)
	})
}

// HeadEntry is an entry of a queue, or a retained message.
type HeadEntry struct {
	Seq, Body, At uint64
	// Message is nil if only the state file has it. Size is about its memory.
	Message *shoalpb.Message
	Size    int
	// InFlight: a connection may have it.
	InFlight, IsShared bool
}

// HeadEntries visits all entries in the head of a queue. It is not paged, because their numbers may change between two pages.
func (m *machine) HeadEntries(client string, visit func(HeadEntry)) {
	s := m.sessions.byClient[client]
	if s == nil {
		return
	}
	for seq, r := s.queue.Next(0, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
		visit(HeadEntry{seq, r.Body.Seq, r.Body.At, r.Body.Message, r.Body.Bytes(), seq <= s.queue.SentHi() && s.mayHaveConnection(), r.From.IsShared()})
	}
}

// Piece is a piece of a tail or a history. It stays valid without the lock.
type Piece struct {
	spool.Piece
	// The records before Cursor have left, like those that Marks names. The piece still has their contents.
	Cursor uint64
	Marks  *shoalpb.TailMarks
}

// PieceAt returns the first piece from an offset on, unless the session no longer has that spool.
func (m *machine) PieceAt(client string, id, offset uint64) (p Piece, ok bool) {
	s := m.sessions.byClient[client]
	records := m.spoolOf(s)
	if records == nil || records.ID() != id {
		return p, false
	}
	p.Piece, ok = records.PieceAt(offset)
	p.Cursor, p.Marks = records.Cursor(), proto.CloneOf(s.queue.TailMarks())
	return p, ok
}

// HasPart reports whether a spool has the sealed part with this From and Sum.
func (m *machine) HasPart(id, from uint64, sum uint32) bool {
	s := m.spools.Find(id)
	return s != nil && s.Has(from, sum)
}
