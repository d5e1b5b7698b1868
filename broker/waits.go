package broker

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Wait says that publishers of this node have had to wait for a subscriber, which may be connected
// to any node.
type Wait struct {
	Subscriber string
	// Blocked: its queue was full. Otherwise the cluster delivered too slowly.
	Blocked bool
	// Refusable is a publisher that has messages for other queues waiting, and could be refused instead; "" if there is none.
	Refusable string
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

// WaitsFor returns a starved subscriber for which the publishers of a topic are slowed now, "" if there is none.
func (b *Broker) WaitsFor(topic string) string { return b.slowdowns.matcher.Load().SlowedBy(topic, 0) }

// recordStop records that the messages of a client wait for a full queue. The connection is locked.
func (x *slowdowns) recordStop(c *conn, q session.FullQueue) {
	w := Wait{Subscriber: q.Client, Blocked: true}
	if q.HoldsOthers && c.accepted.mayBeRefused {
		w.Refusable = c.accepted.clientID
	}
	// The leader of a shard warns of the limits that queues share.
	if x.recordWait(w); shoalpb.Limit(q.Limit).IsOwn() && x.blockedLogGate.allow(x.metrics.clock(), slowdownLogInterval) {
		x.log.Warn("publishers wait, because a subscriber's queue is full and queue-overflow is block", "client", c.accepted.clientID, "subscriber", q.Client, "limit", q.Limit,
			"remedy", "let the subscriber read, raise the limit that shoal health names, or delete its session")
	}
}

// recordWait records that a publisher waits for a subscriber.
func (x *slowdowns) recordWait(w Wait) {
	w.First, w.Last = time.Now(), time.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	before, known := x.waits[w.Subscriber]
	if !known && len(x.waits) >= maxWaits {
		oldest := slices.MinFunc(slices.Collect(maps.Values(x.waits)), func(a, b Wait) int { return a.Last.Compare(b.Last) })
		delete(x.waits, oldest.Subscriber)
	}
	if before.Blocked == w.Blocked && w.Last.Sub(before.Last) <= maxWaitGap {
		w.First, w.Refusable = before.First, cmp.Or(w.Refusable, before.Refusable)
	}
	x.waits[w.Subscriber] = w
}
