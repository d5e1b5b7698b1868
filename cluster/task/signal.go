package task

import (
	"sync"
)

// Signal wakes the one goroutine that receives from it. If nobody is waiting when it is set,
// the next receiver gets it at once. Setting it several times counts as once.
type Signal chan struct{}

// NewSignal returns a signal that is not set.
func NewSignal() Signal { return make(Signal, 1) }

// Clear takes back a Set that has not been received. It never blocks.
func (s Signal) Clear() {
	select {
	case <-s:
	default:
	}
}

// Set sets the signal. It never blocks.
func (s Signal) Set() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Broadcast wakes all goroutines that are waiting. To miss no change, call Next first, then
// look at the state, then receive from the channel. Safe for concurrent use.
type Broadcast struct {
	mu sync.Mutex
	c  chan struct{}
}

// NewBroadcast returns a broadcast without waiting goroutines.
func NewBroadcast() *Broadcast { return &Broadcast{c: make(chan struct{})} }

// Next returns a channel that the next Wake closes.
func (b *Broadcast) Next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.c
}

// Wake wakes all waiting goroutines.
func (b *Broadcast) Wake() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.c)
	b.c = make(chan struct{})
}
