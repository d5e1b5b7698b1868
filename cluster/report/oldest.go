package report

import (
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
)

// oldestEvery is the minimum time between two searches for the oldest queued message of a shard. A
// search reads all its active queues.
const oldestEvery = 10 * time.Second

// oldestQueuedCache caches how long the oldest queued message of each shard has waited. mu guards
// found.
type oldestQueuedCache struct {
	mu    sync.Mutex
	found map[uint32]oldestQueued // by group
}

// oldestQueued is the result of a search.
type oldestQueued struct {
	at  time.Time
	age time.Duration
}

// ageOf returns the age of the oldest queued message of a shard that this node leads. It reads the
// queues in steps, because each read blocks the shard's messages.
func (o *oldestQueuedCache) ageOf(g leader.Replica) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w, ok := o.found[g.ID()]; ok && time.Since(w.at) < oldestEvery {
		return w.age
	}
	age := uint64(0)
	for from, more := 0, true; more; more = from > 0 {
		g.Read(func(m *leader.Machine) {
			var found uint64
			found, from = m.LongestWait(from, max(g.Clock().Now(), m.Clock()))
			age = max(age, found)
		})
	}
	w := oldestQueued{time.Now(), time.Duration(age) * time.Millisecond}
	if o.found == nil {
		o.found = make(map[uint32]oldestQueued)
	}
	o.found[g.ID()] = w
	return w.age
}
