// Package outbox keeps the commands that a shard has to send, until their targets have answered. For example, a shard
// that has accepted a QoS 2 message must pass it on to the shards of its subscribers. The outboxes are replicated, so a
// new leader continues where the former one stopped. Package leader does the sending.
//
// Each target has an Outbox. Targets are the directory, which gets route changes, other shards, and nodes with
// transient subscribers. Entries are numbered from 1 without gaps, so a target recognises a repeated one. The outbox
// for a group exists for ever. The one for a node ends when the cluster declares that run of the node dead.
package outbox

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// An outbox with DefaultEntries or DefaultBytes counts as full. Then nodes stop reading
// from publishers that need its target. This is not a hard limit: commands that already
// have a number are still accepted.
const (
	DefaultEntries = 64 << 10
	DefaultBytes   = 64 << 20

	// pickOverhead is what a pick takes besides its text.
	pickOverhead = 128
)

// Directory is the directory's group as a target.
var Directory = &shoalpb.Target{}

// Set owns the outboxes of a shard.
type Set struct {
	file   *statefile.File
	bodies *body.Store
	list   []*Outbox // ascending by target
	// removed are outboxes for fenced processes. The next checkpoint deletes their rows.
	removed []*Outbox
	// An outbox with this many entries or bytes counts as full.
	maxEntries, maxBytes int
	// retainedCount counts the retained messages that were pushed. It is not part of the state.
	retainedCount uint64
}

// NewSet returns a Set without outboxes.
func NewSet(file *statefile.File, bodies *body.Store, maxEntries, maxBytes int) *Set {
	return &Set{file: file, bodies: bodies, maxEntries: maxEntries, maxBytes: maxBytes}
}

// Outbox has the unanswered commands for one target.
type Outbox struct {
	target  *shoalpb.Target // never changes
	base    uint64          // number of entries[0]
	entries []Entry
	bytes   int
	grewAt  int // index of this target in the list grew of Push; valid only if the element there is this target
	// lastRetained is a hint for Mark: no entry after this number has a retained message. It is
	// not part of the state.
	lastRetained uint64
	// firstUnsent, if not 0, says that the target is a dead process, to which no entry from this number on
	// was sent.
	firstUnsent uint64
	// The state file has the rows from fileBase up to, but not including, fileNext.
	fileBase, fileNext uint64
}

// Entry is a route change, or a message that the target must deliver or retain.
type Entry struct {
	Body  *body.Body
	Route *shoalpb.RouteChange
	// Retain: the target must retain the message, not deliver it.
	Retain bool
	// Picks are the Shared Subscriptions at the target that get the message.
	Picks []*shoalpb.Pick
	// Waiter, if not nil, waits for the answer.
	Waiter *Waiter
}

// Waiter is a QoS 2 exchange or a Will that waits for the answers to outbox entries.
type Waiter struct {
	Pending []Pending // the unanswered entries
	// Of is the exchange or Will.
	Of any
}

// Pending identifies an unanswered entry.
type Pending struct {
	outbox *Outbox
	n      uint64
}

// IsSet reports whether p is not the zero value.
func (p Pending) IsSet() bool { return p.outbox != nil }

// Number returns the number of the entry in its outbox.
func (p Pending) Number() uint64 { return p.n }

// Row returns the reference to the entry for the state file.
func (p Pending) Row() *shoalpb.PendingRow {
	return &shoalpb.PendingRow{Target: p.outbox.target, N: p.n}
}

// Left removes an entry from those that w waits for.
func (w *Waiter) Left(p Pending) {
	w.Pending = slices.DeleteFunc(w.Pending, func(x Pending) bool { return x == p })
}

// Take makes w the Waiter of an entry. Entries are answered in order, so w keeps only the last one of each outbox.
func (w *Waiter) Take(p Pending) {
	switch i := slices.IndexFunc(w.Pending, func(x Pending) bool { return x.outbox == p.outbox }); {
	case i < 0:
		w.Pending = append(w.Pending, p)
	case w.Pending[i].n < p.n:
		w.Pending[i].entry().Waiter = nil
		w.Pending[i] = p
	default:
		return
	}
	p.entry().Waiter = w
}

func (p Pending) entry() *Entry { return &p.outbox.entries[p.n-p.outbox.base] }

// CompareTargets orders targets by group, node and boot.
func CompareTargets(a, b *shoalpb.Target) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), strings.Compare(a.Node, b.Node), cmp.Compare(a.Boot, b.Boot))
}

// next returns the number that the next entry will get.
func (o *Outbox) next() uint64 { return o.base + uint64(len(o.entries)) }

// find returns the index of a target in s.list.
func (s *Set) find(t *shoalpb.Target) (int, bool) {
	return slices.BinarySearchFunc(s.list, t, func(o *Outbox, t *shoalpb.Target) int {
		return CompareTargets(o.target, t)
	})
}

// Find returns the outbox for a target, nil if there is none.
func (s *Set) Find(t *shoalpb.Target) *Outbox {
	if i, ok := s.find(t); ok {
		return s.list[i]
	}
	return nil
}

// Push adds an entry to the outbox for t; it makes the outbox if there is none. If the
// entry has a Waiter, that waits for it from now on. Push adds t to grew, a list of targets
// with new entries, unless t is in it already or grew is nil.
func (s *Set) Push(t *shoalpb.Target, e Entry, grew *[]*shoalpb.Target) Pending {
	i, ok := s.find(t)
	if !ok {
		o := &Outbox{target: &shoalpb.Target{Group: t.Group, Node: strings.Clone(t.Node), Boot: t.Boot}, base: 1, fileBase: 1, fileNext: 1}
		s.list = slices.Insert(s.list, i, o)
	}
	o := s.list[i]
	p := Pending{o, o.next()}
	o.entries = append(o.entries, e)
	if e.Body != nil && e.Body.Retain {
		o.lastRetained = p.n
		s.retainedCount++
	}
	o.bytes += e.bytes()
	s.file.Changed()
	if grew != nil && (o.grewAt >= len(*grew) || (*grew)[o.grewAt] != o.target) {
		o.grewAt = len(*grew)
		*grew = append(*grew, o.target)
	}
	if e.Waiter != nil {
		e.Waiter.Pending = append(e.Waiter.Pending, p)
	}
	return p
}

// Range returns the numbers of the entries: from first up to, but not including, next.
func (o *Outbox) Range() (first, next uint64) { return o.base, o.next() }

// First returns the oldest entry. The outbox must not be empty.
func (o *Outbox) First() Entry { return o.entries[0] }

// Stored returns how many entries have a stored message of a Shared Subscription.
func (o *Outbox) Stored(share string) (count int) {
	for i := range o.entries {
		if picks := o.entries[i].Picks; len(picks) > 0 && picks[0].Stored && picks[0].Share == share {
			count++
		}
	}
	return count
}

// End records that t is a dead process, and that no entry after the number sent was sent to it.
func (s *Set) End(t *shoalpb.Target, sent uint64) {
	if o := s.Find(t); o != nil {
		o.firstUnsent = sent + 1
		s.file.Changed()
	}
}

// WasSent reports whether the oldest entry may have been sent to the target, a dead process.
func (o *Outbox) WasSent() bool { return o.firstUnsent == 0 || o.base < o.firstUnsent }

// Pop removes the oldest entry and drops its reference to the message. The caller must
// notify the entry's Waiter.
func (s *Set) Pop(o *Outbox) (Entry, Pending) {
	e, p := o.entries[0], Pending{o, o.base}
	o.entries[0] = Entry{}
	o.entries = o.entries[1:]
	o.base++
	o.bytes -= e.bytes()
	s.file.Changed()
	if e.Body != nil {
		s.bodies.Drop(e.Body)
	}
	return e, p
}

// Remove removes an empty outbox.
func (s *Set) Remove(o *Outbox) {
	i, _ := s.find(o.target)
	s.list = slices.Delete(s.list, i, i+1)
	s.removed = append(s.removed, o)
}

// Full returns the targets whose outbox is full.
func (s *Set) Full() (full []*shoalpb.Target) {
	for _, o := range s.list {
		if len(o.entries) >= s.maxEntries || o.bytes >= s.maxBytes {
			full = append(full, o.target)
		}
	}
	return full
}

func (e Entry) bytes() int {
	if e.Body != nil {
		return e.Body.Bytes() + PickBytes(e.Picks)
	}
	return len(e.Route.Filter)
}

// PickBytes returns approximately how much memory picks take. Each entry has its own, and one small message may
// have many: one for each Shared Subscription that matches.
func PickBytes(picks []*shoalpb.Pick) (size int) {
	for _, p := range picks {
		size += pickOverhead + len(p.Share) + len(p.Home.GetClient())
		for _, client := range p.Passed {
			size += len(client)
		}
	}
	return size
}

// Check returns an error if the size that an outbox has counted is wrong. Tests call it
// after each step.
func (s *Set) Check() error {
	for _, o := range s.list {
		size := 0
		for _, e := range o.entries {
			size += e.bytes()
		}
		if size != o.bytes {
			return fmt.Errorf("outbox to %v has %d bytes and counts %d", o.target, size, o.bytes)
		}
	}
	return nil
}
