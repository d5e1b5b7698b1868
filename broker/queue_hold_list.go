package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/internal/delivery"
)

// maxNamedQueueHolds bounds the list of HeldQueues.
const maxNamedQueueHolds = 16

// leftQueueHoldTime is how long a queue stays listed after its client has left. Many leave at a refused SUBSCRIBE.
const leftQueueHoldTime = time.Minute

// HeldQueue is a queue that waits, because the access rules let its client read none of it.
type HeldQueue struct {
	Client, User string
	// Topic is that of the first message. It may be shortened.
	Topic string
	Since time.Time
}

// queueHolds lists the queues that wait. Safe for concurrent use.
type queueHolds struct {
	logGate logGate

	mu   sync.Mutex
	all  map[*delivery.QueueHold]HeldQueue
	left []leftQueueHold // the latest maxNamedQueueHolds, one for each client
}

// leftQueueHold is a queue that waited when its client left.
type leftQueueHold struct {
	HeldQueue
	at          time.Time
	permissions access.Permissions
}

// add reports whether h is new.
func (l *queueHolds) add(h *delivery.QueueHold, q HeldQueue) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.all[h]; known {
		return false
	}
	if l.all == nil {
		l.all = map[*delivery.QueueHold]HeldQueue{}
	}
	l.all[h] = q
	l.forgetLeft(q.Client)
	return true
}

// remove ends h. permissions are those of a client that has left, and nil if the queue flows again.
func (l *queueHolds) remove(h *delivery.QueueHold, permissions *access.Permissions) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q, listed := l.all[h]; listed && permissions != nil {
		l.forgetLeft(q.Client)
		l.left = slices.Delete(l.left, 0, max(len(l.left)+1-maxNamedQueueHolds, 0))
		l.left = append(l.left, leftQueueHold{q, time.Now(), *permissions})
	}
	delete(l.all, h)
}

func (l *queueHolds) forgetLeft(client string) {
	l.left = slices.DeleteFunc(l.left, func(x leftQueueHold) bool { return x.Client == client })
}

func (l *queueHolds) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.all)
}

// noteHeld lists a queue that waits, and warns of it once.
func (b *Broker) noteHeld(h *delivery.QueueHold, q HeldQueue) {
	q.Topic, q.Since = strings.Clone(access.Logged(q.Topic)), time.Now()
	if b.queueHolds.add(h, q) && b.queueHolds.logGate.allow(b.metrics.clock(), lossLogInterval) {
		b.log.Warn("a queue waits, because the access rules let its client read none of its messages", "client", q.Client, "user", q.User, "topic", q.Topic,
			"remedy", "allow the client to subscribe to the topic (shoal rule check), or delete its session")
	}
}

// HeldQueues returns how many queues of this node's clients wait for an access rule, and those that have waited longest.
func (b *Broker) HeldQueues() (oldest []HeldQueue, count int) {
	b.queueHolds.mu.Lock()
	all, left := slices.Collect(maps.Values(b.queueHolds.all)), slices.Clone(b.queueHolds.left)
	b.queueHolds.mu.Unlock()
	for _, q := range left {
		if time.Since(q.at) < leftQueueHoldTime && !q.permissions.Receive(q.Topic) {
			all = append(all, q.HeldQueue)
		}
	}
	slices.SortFunc(all, func(x, y HeldQueue) int { return cmp.Or(x.Since.Compare(y.Since), cmp.Compare(x.Client, y.Client)) })
	return all[:min(len(all), maxNamedQueueHolds)], len(all)
}
