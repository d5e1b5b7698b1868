package body

import (
	"cmp"
	"fmt"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// Store owns the bodies of a shard. It has a body as long as anything refers to it. The
// store numbers the bodies, and the numbers are part of the replicated state.
type Store struct {
	lastSeq  uint64
	resident resident
	pinned   map[*Body]int // how many times each body is pinned

	// count is the number of bodies. bytes is how much memory all of them would take,
	// memory how much those in memory take.
	count, bytes, memory int

	// The changes since the last checkpoint. dead are bodies in the file to which nothing
	// refers any more.
	changes Changes
	dead    []uint64
}

// Changes says how much a checkpoint has to write. A checkpoint is due when one of the
// fields is large.
type Changes struct {
	// Refs counts references that were added or dropped.
	Refs int
	// Bytes is the size of the messages that were stored.
	Bytes int
}

// NewStore returns a store without bodies.
func NewStore() *Store { return &Store{pinned: map[*Body]int{}} }

// Use adds a reference to the body in *b. If *b is nil, it makes the body from message, at
// the shard's time now. So a message that nobody gets is never stored.
func (s *Store) Use(b **Body, message *shoalpb.Message, now uint64) *Body {
	if *b == nil || (*b).refs == 0 { // no references: an earlier copy was dropped to make room for this one
		s.lastSeq++
		*b = newBody(message, s.lastSeq, now)
		s.count++
		s.bytes += (*b).Bytes()
		s.memory += (*b).Bytes()
		s.changes.Bytes += (*b).Bytes()
	}
	(*b).refs++
	s.changes.Refs++
	return *b
}

// Drop removes a reference.
func (s *Store) Drop(b *Body) {
	b.refs--
	s.changes.Refs++
	if b.refs > 0 {
		return
	}
	s.count--
	s.bytes -= b.Bytes()
	if b.Message != nil {
		s.memory -= b.Bytes()
		if b.isResident {
			s.resident.markDead(b)
		}
	}
	if b.inFile == inFile {
		s.dead = append(s.dead, b.Seq)
	}
}

// LastSeq returns the highest body number that was ever used.
func (s *Store) LastSeq() uint64 { return s.lastSeq }

// Count returns how many bodies there are, Bytes how much memory all of them would take.
func (s *Store) Count() int { return s.count }
func (s *Store) Bytes() int { return s.bytes }

// Changes returns the changes since the last checkpoint.
func (s *Store) Changes() Changes { return s.changes }

// Writing is the bodies' part of a checkpoint. It owns the list of bodies that are to be
// written.
type Writing struct {
	store   *Store
	bodies  []*Body
	dead    []uint64
	changes Changes
}

// Freeze begins a checkpoint. The former one must have ended.
func (s *Store) Freeze() *Writing {
	w := &Writing{store: s, dead: s.dead, changes: s.changes}
	s.dead, s.changes = nil, Changes{}
	return w
}

// Use must be called for each body b that a row of the checkpoint refers to.
func (w *Writing) Use(b *Body) {
	if b.inFile == notInFile {
		b.inFile = beingWritten
		w.bodies = append(w.bodies, b)
	}
}

// Bodies returns the bodies to write, which are not in the file yet, by number. All rows
// that refer to bodies must have been encoded before.
func (w *Writing) Bodies() []*Body {
	slices.SortFunc(w.bodies, func(a, b *Body) int { return cmp.Compare(a.Seq, b.Seq) })
	return w.bodies
}

// Dead returns the numbers of bodies in the file to which nothing refers any more.
func (w *Writing) Dead() []uint64 { return w.dead }

// Done ends the checkpoint. If written is false, the next checkpoint writes all of it.
func (w *Writing) Done(written bool) {
	s := w.store
	if !written {
		for _, b := range w.bodies {
			b.inFile = notInFile
		}
		s.dead = append(s.dead, w.dead...)
		s.changes.Refs += w.changes.Refs
		s.changes.Bytes += w.changes.Bytes
		return
	}
	for _, b := range w.bodies {
		b.inFile = inFile
		if b.refs == 0 { // its last reference was dropped since Freeze
			s.dead = append(s.dead, b.Seq)
		} else {
			s.resident.add(b)
		}
	}
}

// Check returns an error unless the store's counts agree with refs, the references to each
// body. Tests call it after each step.
func (s *Store) Check(refs map[*Body]int32) error {
	bytes, memory, listed := 0, 0, 0
	for b, n := range refs {
		if b.refs != n {
			return fmt.Errorf("body %d has %d references and counts %d", b.Seq, n, b.refs)
		}
		bytes += b.Bytes()
		if b.Message == nil {
			continue
		}
		memory += b.Bytes()
		if b.isResident {
			listed += b.Bytes()
		} else if b.inFile == inFile {
			return fmt.Errorf("body %d would stay in memory for ever", b.Seq)
		}
	}
	if s.count != len(refs) || s.bytes != bytes || s.memory != memory || s.resident.bytes != listed {
		return fmt.Errorf("%d bodies have %d bytes, %d in memory, %d of those in the file; counted %d, %d, %d, %d",
			len(refs), bytes, memory, listed, s.count, s.bytes, s.memory, s.resident.bytes)
	}
	return nil
}
