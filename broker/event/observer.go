package event

import shoalpb "github.com/shoalmq/shoal/proto"

// Observer gets each message that is published at a node, with its payload. It is called on the
// publisher's goroutine, so it must not wait. It may keep the strings of m, but nothing else.
type Observer func(m *shoalpb.Message)

// SetObserver replaces the Observer; nil removes it.
func (r *Recorder) SetObserver(o Observer) {
	if o == nil {
		r.observer.Store(nil)
	} else {
		r.observer.Store(&o)
	}
}

// IsObserved reports whether there is an Observer. Callers check it before they build a message.
func (r *Recorder) IsObserved() bool { return r != nil && r.observer.Load() != nil }

// Observe passes a message to the Observer, if there is one.
func (r *Recorder) Observe(m *shoalpb.Message) {
	if r == nil {
		return
	}
	if o := r.observer.Load(); o != nil {
		(*o)(m)
	}
}
