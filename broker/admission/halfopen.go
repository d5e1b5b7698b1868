package admission

import (
	"slices"
	"sync"
)

// HalfOpen limits the connections that have no CONNACK yet. Anybody can open such
// connections, so there may be many, and they may hold much memory. HalfOpen limits how many
// of them wait for their client, and how many bytes of packets all of them hold. Normal
// clients send CONNECT at once, so the connection that has waited longest is closed to make
// room for a new one.
//
// A HalfOpen is safe for concurrent use: mu guards all fields below it, and no other lock is
// taken while it is held.
type HalfOpen[C comparable] struct {
	max, maxBytes int
	// isWaiting reports whether a connection waits for its client: it has not sent CONNECT, or
	// its exchange of AUTH before CONNACK is not finished.
	isWaiting func(C) bool

	mu sync.Mutex
	// accepted has the connections in the order in which they were accepted. One that no
	// longer waits is removed when all earlier ones are removed, or when such ones are too many.
	accepted []C
	waiting  int // how many connections wait
	// held is how many bytes of packets each connection holds. It has no entries for
	// connections that hold nothing.
	held      map[C]int
	heldBytes int // the sum of held
	// evicted has the connections that Hold has returned, until their Release. They may read more meanwhile.
	evicted map[C]bool
}

// NewHalfOpen returns a HalfOpen that allows max connections to wait for their client, and
// maxBytes of packets. waits may be called with any connection that was entered, at any later
// time.
func NewHalfOpen[C comparable](max, maxBytes int, waits func(C) bool) *HalfOpen[C] {
	return &HalfOpen[C]{max: max, maxBytes: maxBytes, isWaiting: waits, held: make(map[C]int), evicted: make(map[C]bool)}
}

// Enter records a new connection. If too many connections wait now, it returns the oldest of
// them, and the caller must close it.
func (h *HalfOpen[C]) Enter(c C) (oldest C, tooMany bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.skipFinished()
	if len(h.accepted) > 2*max(h.max, h.waiting) { // one slow client must not keep all later connections in memory
		h.accepted = slices.DeleteFunc(h.accepted, func(c C) bool { return !h.isWaiting(c) })
	}
	h.accepted = append(h.accepted, c)
	h.waiting++
	if h.waiting > h.max && h.accepted[0] != c {
		return h.takeFirst(), true // so that another listener does not get the same one
	}
	return oldest, false
}

// Oldest returns the connection that has waited longest for its client, if any does.
func (h *HalfOpen[C]) Oldest() (oldest C, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.skipFinished(); len(h.accepted) == 0 {
		return oldest, false
	}
	return h.accepted[0], true
}

// skipFinished removes the first connections as long as they do not wait. mu is held.
func (h *HalfOpen[C]) skipFinished() {
	for len(h.accepted) > 0 && !h.isWaiting(h.accepted[0]) {
		h.takeFirst()
	}
}

// takeFirst removes the first connection and returns it. mu is held.
func (h *HalfOpen[C]) takeFirst() C {
	first := h.accepted[0]
	clear(h.accepted[:1]) // for the garbage collector
	h.accepted = h.accepted[1:]
	return first
}

// Leave records that a connection no longer waits: it has sent CONNECT and finished any
// exchange of AUTH, or it has ended.
func (h *HalfOpen[C]) Leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting--
}

// Hold records how many bytes of packets a connection holds. If all connections together hold
// too much, it returns the one that holds most and no longer counts it. The caller must close
// that one.
func (h *HalfOpen[C]) Hold(c C, bytes int) (heaviest C, tooMuch bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.evicted[c] {
		return heaviest, false
	}
	h.release(c)
	h.held[c] = bytes
	if h.heldBytes += bytes; h.heldBytes <= h.maxBytes {
		return heaviest, false
	}
	most := -1
	for c, n := range h.held {
		if n > most {
			heaviest, most = c, n
		}
	}
	h.release(heaviest)
	h.evicted[heaviest] = true
	return heaviest, true
}

// Release records that a connection got its CONNACK, or has ended without one.
func (h *HalfOpen[C]) Release(c C) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.release(c)
	delete(h.evicted, c)
}

// release stops counting the bytes of a connection. mu is held.
func (h *HalfOpen[C]) release(c C) {
	h.heldBytes -= h.held[c]
	delete(h.held, c)
}

// Count returns how many connections wait for their client.
func (h *HalfOpen[C]) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.waiting
}
