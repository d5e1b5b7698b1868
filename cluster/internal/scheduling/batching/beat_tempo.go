package batching

import (
	"cmp"
	"sync"
	"time"
)

// Tempo chooses the intervals of a node's groups: the smaller a group's share of the node's log, the longer. The zero
// value is ready for use, by any number of goroutines.
type Tempo struct {
	// Shortest is the interval of the groups that carry most; 0 means the default, and less means no beats. Set it before the first use.
	Shortest time.Duration

	mu    sync.Mutex
	since time.Time
	// counted is about this period, last about the one before, and earlier about the one before that.
	counted, last, earlier usage
}

// usage is what the groups have written to a node's log.
type usage struct {
	weighted map[uint32]int // bytes by group, see relayWeight
	total    int            // without weights
	connects int
}

// Count counts the bytes of an entry that a replica of this node has applied. relays says that it has a message which
// needs an entry of another group before it is delivered.
func (t *Tempo) Count(group uint32, bytes int, relays bool, now time.Time) {
	if t.Shortest < 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.since) >= tempoBeats*t.longest() {
		t.since, t.earlier, t.last, t.counted = now, t.last, t.counted, usage{weighted: make(map[uint32]int, len(t.counted.weighted))}
	}
	t.counted.total += bytes
	if relays {
		bytes *= relayWeight
	}
	t.counted.weighted[group] += bytes
}

// CountConnects counts the connections that the entry of the latest Count has opened.
func (t *Tempo) CountConnects(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counted.connects += n
}

// Interval returns the time between two beats of a group. Longer intervals are multiples of shorter ones, so all
// groups have beats in common. With 0, a group never gets busy.
func (t *Tempo) Interval(group uint32) time.Duration {
	if t.Shortest < 0 {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// One period speeds a group up, because its messages wait. Two slow it down, because one may be short of them by chance.
	interval, share := cmp.Or(t.Shortest, shortest), max(t.last.share(group), t.earlier.share(group))
	if float64(max(t.last.connects, t.earlier.connects)) >= stormRate*(tempoBeats*t.longest()).Seconds() {
		return interval
	}
	for least := largeShare; t.last.total > 0 && share < least && 2*interval <= t.longest(); least /= 2 {
		interval *= 2
	}
	return interval
}

func (t *Tempo) longest() time.Duration {
	return min(stretch*cmp.Or(t.Shortest, shortest), MaxInterval)
}

func (u usage) share(group uint32) float64 {
	return float64(u.weighted[group]) / float64(max(u.total, 1))
}
