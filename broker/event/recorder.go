package event

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/topic"
)

// MaxWatch is the longest time that a watch lasts.
const MaxWatch = time.Hour

// maxWatches is how many watches a node has at most: each costs time for every event.
const maxWatches = 16

// ErrTooMany means that the node already has as many watches as it may have.
var ErrTooMany = errors.New("too many traces are running on this node: wait until one has ended")

// Recorder gets the events of a node, and passes them to watches and to the history of kept
// events. All methods may be called from any goroutine. A nil Recorder records nothing.
type Recorder struct {
	node    string // immutable
	history history
	// declared has the events that Declared returns. They are many, and would displace those of history.
	declared   history
	handshakes handshakes
	published  *publications // immutable
	// watches is nil while there is no watch. A list is immutable; mu guards its replacement.
	watches atomic.Pointer[[]*watch]
	mu      sync.Mutex

	observer atomic.Pointer[Observer] // nil for none
}

// New returns the Recorder of a node.
func New(node string) *Recorder {
	seed := maphash.MakeSeed()
	return &Recorder{node: node, history: history{seed: seed}, declared: history{seed: seed}, published: &publications{seed: seed, began: time.Now()}}
}

// Watched reports whether there is a watch. Callers check it before they build an Event of a kind
// that is not kept.
func (r *Recorder) Watched() bool { return r != nil && r.watches.Load() != nil }

// WatchesPublish reports whether a watch may select the events of a client's publish, up to its answer.
func (r *Recorder) WatchesPublish(client, name string) bool {
	if r == nil {
		return false
	}
	watches := r.watches.Load()
	return watches != nil && slices.ContainsFunc(*watches, func(w *watch) bool {
		return (w.filter.Client == "" || w.filter.Client == client) && (w.filter.Topic == "" || topic.MatchOne(w.filter.Topic, name))
	})
}

// Note records an event. Without a watch it ignores events of kinds that are not kept.
func (r *Recorder) Note(e Event) {
	if r == nil {
		return
	}
	watches, keep := r.watches.Load(), e.Kind.IsKept()
	declares := e.Kind == Will || e.Kind == Subscribe && e.Reason != Resubscribed
	if watches == nil && !keep && !declares {
		return
	}
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	e.Node = r.node
	if watches != nil {
		for _, w := range *watches {
			if w.filter.Matches(&e) {
				w.add(&e)
				keep = keep || e.Kind == Ack
			}
		}
	}
	if keep {
		r.history.add(&e)
	} else if declares {
		r.declared.add(&e)
	}
}

// Recent returns the kept events that a valid filter selects, the oldest first. See Kind.IsKept
// for what is kept, and Event.Count for events that happened more than once.
func (r *Recorder) Recent(f Filter) []Event {
	if r == nil {
		return nil
	}
	events := r.history.matching(&f)
	slices.SortStableFunc(events, func(a, b Event) int { return a.Time.Compare(b.Time) })
	return events
}

// Declared returns the latest new subscriptions and Wills that a valid filter selects, in no order.
func (r *Recorder) Declared(f Filter) []Event {
	if r == nil {
		return nil
	}
	return r.declared.matching(&f)
}

// Bytes returns the memory that events use now.
func (r *Recorder) Bytes() int {
	if r == nil {
		return 0
	}
	n := r.history.size() + r.declared.size() + r.handshakes.size() + r.published.size()
	if watches := r.watches.Load(); watches != nil {
		for _, w := range *watches {
			n += w.size()
		}
	}
	return n
}

// Watch calls pass with the events that a valid filter selects. It returns when ctx ends, after
// the time limit, or with the error that pass returns. Each call gets the events since the last
// one, in order, and the number of events that did not fit into the buffer in the meantime. The
// slice is valid only during the call. The first call has no events: it says that the watch is
// active. A slow pass delays nobody else.
func (r *Recorder) Watch(ctx context.Context, f Filter, limit time.Duration, pass func(events []Event, missed uint64) error) error {
	w := &watch{filter: f, ready: make(chan struct{}, 1)}
	if err := r.addWatch(w); err != nil {
		return err
	}
	defer r.removeWatch(w)
	ctx, cancel := context.WithTimeout(ctx, min(limit, MaxWatch))
	defer cancel()
	defer context.AfterFunc(ctx, func() { r.removeWatch(w) })() // also while pass waits
	if err := pass(nil, 0); err != nil {
		return err
	}
	var spare []Event
	for ended := false; !ended; {
		select {
		case <-w.ready:
		case <-ctx.Done():
			ended = true
		}
		events, missed := w.take(spare)
		if len(events) > 0 || missed > 0 {
			if err := pass(events, missed); err != nil {
				return err
			}
		}
		clear(events)
		spare = events[:0]
	}
	return nil
}

// addWatch adds a watch.
func (r *Recorder) addWatch(w *watch) error {
	if r == nil {
		return errors.New("this node records no events")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var watches []*watch
	if now := r.watches.Load(); now != nil {
		watches = slices.Clone(*now)
	}
	if len(watches) >= maxWatches {
		return ErrTooMany
	}
	watches = append(watches, w)
	r.watches.Store(&watches)
	return nil
}

// removeWatch removes a watch if it is still there.
func (r *Recorder) removeWatch(w *watch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.watches.Load()
	if now == nil || !slices.Contains(*now, w) {
		return
	}
	left := slices.DeleteFunc(slices.Clone(*now), func(x *watch) bool { return x == w })
	if len(left) == 0 {
		r.watches.Store(nil)
	} else {
		r.watches.Store(&left)
	}
}
