package body

import (
	"iter"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A message may leave memory once it is in the state file, because the queues of absent
// clients, and the retained messages, may be larger than memory. Apply never needs such a
// message: it only moves references, and the Body keeps the properties that apply uses.
// Readers get the number of the body and read the file without the owner's lock. If the row
// is gone by then, so are the references to it, and the readers read the machine again.

const (
	// evictStep and evictStepBytes limit how many messages leave memory in one hold of the
	// lock: about 0.2 ms, mostly for their checksums.
	evictStep      = 512
	evictStepBytes = 1 << 20
	// MinDead is how many dead bodies may remain in the list of bodies that may leave
	// memory.
	MinDead = 1024
)

// resident has the bodies that are both in the file and in memory, the oldest first. Some may be dead:
// nothing refers to them any more, or they have left memory out of turn.
type resident struct {
	list  []*Body
	dead  int
	bytes int // total size of the living bodies
}

func (r *resident) add(b *Body) {
	b.isResident = true
	r.list = append(r.list, b)
	r.bytes += b.Bytes()
}

// markDead must be called when b dies. It frees the message at once, and
// b itself when the list is next cleared of dead bodies.
func (r *resident) markDead(b *Body) {
	b.Message = nil
	r.dead++
	r.bytes -= b.Bytes()
	if r.dead < MinDead || r.dead < len(r.list)/2 {
		return
	}
	kept := r.list[:0]
	for _, b := range r.list {
		if b.Message != nil {
			kept = append(kept, b)
		}
	}
	clear(r.list[len(kept):])
	r.list, r.dead = kept, 0
}

// Evict removes messages from memory, the oldest first. It stops when it has freed about
// the given bytes or has done enough for one hold of the lock. It returns how much it
// freed, and how many of the Listed messages it looked at.
func (s *Store) Evict(bytes int) (freed, looked int) {
	r := &s.resident
	bytes = min(bytes, evictStepBytes)
	var pinned []*Body
	for ; looked < len(r.list) && looked < evictStep && freed < bytes; looked++ {
		b := r.list[looked]
		r.list[looked] = nil
		switch {
		case b.Message == nil:
			r.dead--
		case s.pinned[b] > 0:
			pinned = append(pinned, b)
		default:
			b.isResident = false
			b.sum = contentSum(b.Message)
			b.Message = nil
			r.bytes -= b.Bytes()
			s.memory -= b.Bytes()
			freed += b.Bytes()
		}
	}
	r.list = append(r.list[looked:], pinned...)
	return freed, looked
}

// EvictOnly is Evict for certain bodies, whatever their age.
func (s *Store) EvictOnly(bodies iter.Seq[*Body], bytes int) (freed int) {
	for b := range bodies {
		if freed >= min(bytes, evictStepBytes) {
			break
		}
		if b.isResident && s.pinned[b] == 0 {
			b.isResident, b.sum = false, contentSum(b.Message)
			s.resident.markDead(b)
			s.memory -= b.Bytes()
			freed += b.Bytes()
		}
	}
	return freed
}

// Listed returns how many messages Evict can look at in total.
func (s *Store) Listed() int { return len(s.resident.list) }

// Memory returns approximately how much memory the messages take, and how much of it Evict
// can free.
func (s *Store) Memory() (bytes, evictable int) { return s.memory, s.resident.bytes }

// Pin keeps a message in memory because apply will need it, until Unpin has been called as
// often as Pin.
func (s *Store) Pin(b *Body) { s.pinned[b]++ }

// Unpin reverses one Pin.
func (s *Store) Unpin(b *Body) {
	if s.pinned[b]--; s.pinned[b] == 0 {
		delete(s.pinned, b)
	}
}

// Pinned returns how many messages are pinned.
func (s *Store) Pinned() int { return len(s.pinned) }

// Restorer finds bodies by their numbers while the state is read from its file.
type Restorer struct {
	store          *Store
	bodies         map[uint64]*Body
	maxMemoryBytes int // bytes of messages that may be in memory
}

// Restore begins to fill an empty store. When the messages in memory take room bytes, the
// others stay only in the file.
func (s *Store) Restore(room int) *Restorer {
	return &Restorer{store: s, bodies: map[uint64]*Body{}, maxMemoryBytes: room}
}

// SetLastSeq sets the value that LastSeq had when the file was written.
func (r *Restorer) SetLastSeq(seq uint64) { r.store.lastSeq = seq }

// Add adds a body from the file. A pinned one is always kept in memory.
func (r *Restorer) Add(message *shoalpb.Message, seq, at uint64, pinned bool) {
	b := newBody(message, seq, at)
	b.inFile = inFile
	r.bodies[b.Seq] = b
	s := r.store
	s.count++
	s.bytes += b.Bytes()
	if s.memory+b.Bytes() > r.maxMemoryBytes && !pinned {
		b.sum, b.Message = contentSum(b.Message), nil
		return
	}
	s.memory += b.Bytes()
	s.resident.add(b)
}

// Use returns a body and adds a reference to it. It returns nil if there is no such body.
func (r *Restorer) Use(seq uint64) *Body {
	b := r.bodies[seq]
	if b != nil {
		b.refs++
	}
	return b
}

// Len returns the number of bodies that were added.
func (r *Restorer) Len() int { return len(r.bodies) }

// Unused returns a body that nothing refers to. ok is false if there is none.
func (r *Restorer) Unused() (seq uint64, ok bool) {
	for seq, b := range r.bodies {
		if b.refs == 0 {
			return seq, true
		}
	}
	return 0, false
}
