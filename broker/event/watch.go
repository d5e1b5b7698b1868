package event

import (
	"sync"
	"unsafe"
)

// maxWatchBytes limits the memory of the events that wait in the buffer of a watch.
const maxWatchBytes = 2 << 20

// watch is the buffer between Recorder.Note and Recorder.Watch. filter and ready are immutable.
type watch struct {
	filter Filter
	// ready has an element if there is something to take.
	ready chan struct{}

	mu     sync.Mutex // guards the rest
	events []Event
	bytes  int
	missed uint64
}

// add puts an event into the buffer, or counts it if the buffer is full.
func (w *watch) add(e *Event) {
	w.mu.Lock()
	if n := e.Bytes(); w.bytes+n <= maxWatchBytes {
		w.bytes += n
		w.events = append(w.events, *e)
	} else {
		w.missed++
	}
	w.mu.Unlock()
	select {
	case w.ready <- struct{}{}:
	default:
	}
}

// take empties the buffer. spare is an empty slice for the next events.
func (w *watch) take(spare []Event) (events []Event, missed uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	events, missed = w.events, w.missed
	w.events, w.bytes, w.missed = spare, 0, 0
	return events, missed
}

func (w *watch) size() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.bytes
}

// Bytes returns how much memory the event takes.
func (e *Event) Bytes() int {
	n := int(unsafe.Sizeof(*e))
	for _, s := range texts(e) {
		n += len(*s)
	}
	return n
}
