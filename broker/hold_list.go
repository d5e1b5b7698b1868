package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
)

// maxNamedHolds bounds the list of HeldQueues.
const maxNamedHolds = 16

// HeldQueue is the queue of a connected client that waits, because the access rules let the client read none of it.
type HeldQueue struct {
	Client, User string
	// Topic is that of the first message. It may be shortened.
	Topic string
	Since time.Time
}

// queueHolds lists the queues that wait. Safe for concurrent use.
type queueHolds struct {
	logGate logGate

	mu  sync.Mutex
	all map[*queueHold]HeldQueue
}

// add reports whether h is new.
func (l *queueHolds) add(h *queueHold, q HeldQueue) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.all[h]; known {
		return false
	}
	if l.all == nil {
		l.all = map[*queueHold]HeldQueue{}
	}
	l.all[h] = q
	return true
}

func (l *queueHolds) remove(h *queueHold) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.all, h)
}

func (l *queueHolds) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.all)
}

// noteHeld lists a queue that waits, and warns of it once.
func (b *Broker) noteHeld(h *queueHold, q HeldQueue) {
	q.Topic, q.Since = strings.Clone(access.Logged(q.Topic)), time.Now()
	if b.holds.add(h, q) && b.holds.logGate.allow(b.metrics.clock(), lossLogInterval) {
		b.log.Warn("a queue waits, because the access rules let its client read none of its messages", "client", q.Client, "user", q.User, "topic", q.Topic,
			"remedy", "allow the client to subscribe to the topic (shoal rule check), or delete its session")
	}
}

// HeldQueues returns how many queues of this node's clients wait for an access rule, and those that have waited longest.
func (b *Broker) HeldQueues() (oldest []HeldQueue, count int) {
	b.holds.mu.Lock()
	all := slices.Collect(maps.Values(b.holds.all))
	b.holds.mu.Unlock()
	slices.SortFunc(all, func(x, y HeldQueue) int { return cmp.Or(x.Since.Compare(y.Since), cmp.Compare(x.Client, y.Client)) })
	return all[:min(len(all), maxNamedHolds)], len(all)
}
