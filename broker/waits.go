package broker

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Wait says that publishers of this node have had to wait for a subscriber, which may be connected
// to any node.
type Wait struct {
	Subscriber string
	// Blocked: its queue was full, and the policy is to block. Otherwise the cluster delivered too
	// slowly.
	Blocked bool
	// First is when the series of waits began, Last when its latest wait was seen.
	First, Last time.Time
}

// Waits returns the subscribers for which publishers have waited in the last minutes, the latest
// first.
func (b *Broker) Waits() []Wait {
	x := b.slowdowns
	x.mu.Lock()
	list := slices.Collect(maps.Values(x.waits))
	x.mu.Unlock()
	list = slices.DeleteFunc(list, func(w Wait) bool { return time.Since(w.Last) > waitRetention })
	slices.SortFunc(list, func(a, b Wait) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Subscriber, b.Subscriber)) })
	return list
}

// WaitsFor returns a subscriber for which the publishers of a topic have to wait now, "" if there
// is none.
func (b *Broker) WaitsFor(topic string) string {
	m := b.slowdowns.matcher.Load()
	return cmp.Or(m.BlockedBy(topic), m.SlowedBy(topic, 0))
}

// recordWait records that a publisher waits for a subscriber.
func (x *slowdowns) recordWait(subscriber string, blocked bool) {
	now := time.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	w, known := x.waits[subscriber]
	if !known && len(x.waits) >= maxWaits {
		oldest := slices.MinFunc(slices.Collect(maps.Values(x.waits)), func(a, b Wait) int { return a.Last.Compare(b.Last) })
		delete(x.waits, oldest.Subscriber)
	}
	if w.Blocked != blocked || now.Sub(w.Last) > maxWaitGap {
		w = Wait{Subscriber: subscriber, Blocked: blocked, First: now}
	}
	w.Last = now
	x.waits[subscriber] = w
}

// prolongBlocks records that blocked messages still wait: recordWait is called only once for each.
func (x *slowdowns) prolongBlocks() {
	m := x.matcher.Load()
	if !m.BlocksAny() {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for subscriber, w := range x.waits {
		if w.Blocked && m.IsBlocking(subscriber) {
			w.Last = time.Now()
			x.waits[subscriber] = w
		}
	}
}
