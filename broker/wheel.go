package broker

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// This file finds expired deadlines without a timer for each one. Items are kept in a ring of buckets, one bucket for
// each wheelInterval.

// wheelInterval is the precision of deadlines.
const wheelInterval = time.Second

// wheelBuckets is the number of buckets. An item with a later deadline is returned early, once in
// each round.
const wheelBuckets = 64

// wheelItem is an element of a wheel.
type wheelItem[T any] interface {
	comparable
	// wheelEntry returns the item's wheelEntry, always the same one.
	wheelEntry() *wheelEntry[T]
}

// wheelEntry is an item's place in its wheel. The lock of the wheel guards it. Its zero value is
// ready to use.
type wheelEntry[T any] struct{ next, prev T }

// wheel holds items until their deadlines. If a deadline is postponed often, as with a Keep
// Alive, the owner need not call Schedule each time: when Advance returns the item at the old
// deadline, the owner schedules it again. It is safe for concurrent use.
type wheel[T wheelItem[T]] struct {
	mu      lockorder.Mutex[wheel[T]]
	now     int64 // the tick of the last Advance
	start   time.Time
	buckets [wheelBuckets]T
}

// newWheel returns an empty wheel.
func newWheel[T wheelItem[T]](now time.Time) *wheel[T] { return &wheel[T]{start: now} }

// Schedule makes Advance return an item at the given time, or up to wheelInterval later. If the
// time is too far ahead, Advance returns the item earlier. Schedule replaces an earlier
// deadline.
func (w *wheel[T]) Schedule(item T, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unlink(item)
	tick := int64((at.Sub(w.start) + wheelInterval - 1) / wheelInterval)
	tick = min(max(tick, w.now+1), w.now+wheelBuckets-1)
	var none T
	e, first := item.wheelEntry(), &w.buckets[tick%wheelBuckets]
	e.next = *first
	if e.next != none {
		e.next.wheelEntry().prev = item
	}
	*first = item
}

// Cancel removes an item.
func (w *wheel[T]) Cancel(item T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unlink(item)
}

// unlink removes an item that may be in a bucket. Only the first one of a bucket has to be looked
// for.
func (w *wheel[T]) unlink(item T) {
	var none T
	e := item.wheelEntry()
	if e.next != none {
		e.next.wheelEntry().prev = e.prev
	}
	if e.prev != none {
		e.prev.wheelEntry().next = e.next
	} else if b := slices.Index(w.buckets[:], item); b >= 0 {
		w.buckets[b] = e.next
	}
	*e = wheelEntry[T]{}
}

// Advance removes and returns the items whose time has come.
func (w *wheel[T]) Advance(now time.Time) (due []T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var none T
	for tick := int64(now.Sub(w.start) / wheelInterval); w.now < tick; {
		w.now++
		for b := w.now % wheelBuckets; w.buckets[b] != none; {
			due = append(due, w.buckets[b])
			w.unlink(w.buckets[b])
		}
	}
	return due
}
