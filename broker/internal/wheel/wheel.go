// Package wheel finds expired deadlines without a timer for each one. Items are kept in a
// ring of buckets, one bucket for each Interval.
package wheel

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// Interval is the precision of deadlines.
const Interval = time.Second

// numBuckets is the number of buckets. An item with a later deadline is returned early, once in
// each round.
const numBuckets = 64

// Item is an element of a Wheel.
type Item[T any] interface {
	comparable
	// Entry returns the item's Entry, always the same one.
	Entry() *Entry[T]
}

// Entry is an item's place in its Wheel. The lock of the Wheel guards it. Its zero value is
// ready to use.
type Entry[T any] struct{ next, prev T }

// Wheel holds items until their deadlines. If a deadline is postponed often, as with a Keep
// Alive, the owner need not call Schedule each time: when Advance returns the item at the old
// deadline, the owner schedules it again. It is safe for concurrent use.
type Wheel[T Item[T]] struct {
	mu      lockorder.Mutex[Wheel[T]]
	now     int64 // the tick of the last Advance
	start   time.Time
	buckets [numBuckets]T
}

// New returns an empty Wheel.
func New[T Item[T]](now time.Time) *Wheel[T] { return &Wheel[T]{start: now} }

// Schedule makes Advance return an item at the given time, or up to Interval later. If the
// time is too far ahead, Advance returns the item earlier. Schedule replaces an earlier
// deadline.
func (w *Wheel[T]) Schedule(item T, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unlink(item)
	tick := int64((at.Sub(w.start) + Interval - 1) / Interval)
	tick = min(max(tick, w.now+1), w.now+numBuckets-1)
	var none T
	e, first := item.Entry(), &w.buckets[tick%numBuckets]
	e.next = *first
	if e.next != none {
		e.next.Entry().prev = item
	}
	*first = item
}

// Cancel removes an item.
func (w *Wheel[T]) Cancel(item T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unlink(item)
}

// unlink removes an item that may be in a bucket. Only the first one of a bucket has to be looked
// for.
func (w *Wheel[T]) unlink(item T) {
	var none T
	e := item.Entry()
	if e.next != none {
		e.next.Entry().prev = e.prev
	}
	if e.prev != none {
		e.prev.Entry().next = e.next
	} else if b := slices.Index(w.buckets[:], item); b >= 0 {
		w.buckets[b] = e.next
	}
	*e = Entry[T]{}
}

// Advance removes and returns the items whose time has come.
func (w *Wheel[T]) Advance(now time.Time) (due []T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var none T
	for tick := int64(now.Sub(w.start) / Interval); w.now < tick; {
		w.now++
		for b := w.now % numBuckets; w.buckets[b] != none; {
			due = append(due, w.buckets[b])
			w.unlink(w.buckets[b])
		}
	}
	return due
}
