package event

import (
	"slices"
	"sync"
	"time"
)

const (
	// maxClassFailures bounds the failed handshakes of one class, and maxAddressFailures those among
	// them that come from one address.
	maxClassFailures   = 32
	maxAddressFailures = 8
)

// handshakes holds the latest connections that failed before CONNECT. Anybody can cause these, so they
// are kept apart from the history, and each class has its own room.
type handshakes struct {
	mu      sync.Mutex
	byClass map[string][]Event // the oldest first
}

// NoteHandshake records a Refuse of a connection that has not named its client. class is one of a few
// constants, and the Reason must be short. Repeats with the same IP address and reason are merged.
func (r *Recorder) NoteHandshake(class string, e Event) {
	if r == nil {
		return
	}
	e.Kind, e.Time, e.Node = Refuse, time.Now(), r.node
	if watches := r.watches.Load(); watches != nil {
		for _, w := range *watches {
			if w.filter.Matches(&e) {
				w.add(&e)
			}
		}
	}
	r.handshakes.add(class, e)
}

// Handshakes returns what NoteHandshake has kept, the oldest first.
func (r *Recorder) Handshakes() (events []Event) {
	if r == nil {
		return nil
	}
	r.handshakes.mu.Lock()
	for _, list := range r.handshakes.byClass {
		events = append(events, list...)
	}
	r.handshakes.mu.Unlock()
	slices.SortStableFunc(events, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return events
}

func (h *handshakes) add(class string, e Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byClass == nil {
		h.byClass = map[string][]Event{}
	}
	list := h.byClass[class]
	e.First, e.Count = e.Time, 1
	if i, isRepeat := replacedBy(list, &e); i >= 0 {
		if isRepeat {
			e.First, e.Count = list[i].First, list[i].Count+1
		}
		list = slices.Delete(list, i, i+1)
	}
	h.byClass[class] = append(list, e)
}

// replacedBy returns the index of the entry that makes room for e, or -1.
func replacedBy(list []Event, e *Event) (index int, isRepeat bool) {
	ofAddress, oldest := 0, 0
	for i := len(list) - 1; i >= 0; i-- {
		if list[i].Address.Addr() != e.Address.Addr() {
			continue
		}
		if list[i].Reason == e.Reason {
			return i, true
		}
		ofAddress, oldest = ofAddress+1, i
	}
	switch {
	case ofAddress == maxAddressFailures:
		return oldest, false
	case len(list) < maxClassFailures:
		return -1, false
	}
	// A device tries again and a scanner moves on, so single attempts of the older half go first.
	return max(0, slices.IndexFunc(list[:len(list)/2], func(e Event) bool { return e.Count == 1 })), false
}

func (h *handshakes) size() (bytes int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, list := range h.byClass {
		for i := range list {
			bytes += slotBytes + len(list[i].Reason)
		}
	}
	return bytes
}
