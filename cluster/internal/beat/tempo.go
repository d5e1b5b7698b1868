package beat

import (
	"cmp"
	"sync"
	"time"
)

// Tempo chooses the intervals of a node's groups: the smaller a group's share of the node's log, the longer. The zero
// value is ready for use, by any number of goroutines.
type Tempo struct {
	// Shortest is the interval of the groups that carry most; 0 means the default. Set it before the first use.
	Shortest time.Duration

	mu    sync.Mutex
	since time.Time
	// counted has the bytes of each group in this period, and last those in the one before. total is the sum of last.
	counted, last map[uint32]int
	total         int
}

// Count counts the bytes of entries that a replica of this node has applied.
func (t *Tempo) Count(group uint32, bytes int, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.since) >= tempoPeriod {
		t.since, t.last, t.counted, t.total = now, t.counted, make(map[uint32]int, len(t.counted)), 0
		for _, n := range t.last {
			t.total += n
		}
	}
	t.counted[group] += bytes
}

// Interval returns the time between two beats of a group. Longer intervals are multiples of shorter ones, so all
// groups have beats in common.
func (t *Tempo) Interval(group uint32) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	interval := cmp.Or(t.Shortest, shortest)
	most := min(stretch*interval, MaxInterval)
	for least := largeShare * float64(t.total); float64(t.last[group]) < least && 2*interval <= most; least /= 2 {
		interval *= 2
	}
	return interval
}
