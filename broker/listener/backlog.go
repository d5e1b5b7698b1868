package listener

import (
	"math"
	"sync"
	"time"
)

// backlog keeps the kernel's queue of connections so short that they are accepted within maxBacklogWait. In a longer
// queue every client would give up just before it is served, and queue again, so that nobody gets in. Beyond the
// limit the kernel ignores a SYN, and the client's TCP repeats it.
//
// It is safe for concurrent use: mu guards the fields below it. A nil backlog does nothing.
type backlog struct {
	queue kernelQueue
	full  int // the limit with which the socket began

	mu      sync.Mutex
	limit   int
	since   time.Time // when the queue was last measured
	wasLong bool      // at that time
	accepts int       // since then
}

// kernelQueue is the queue of a listening socket.
type kernelQueue interface {
	// measure returns how many connections wait, and how many may. It returns zeros if it cannot tell.
	measure() (queued, limit int)
	setLimit(limit int)
}

func newBacklog(q kernelQueue) *backlog {
	_, limit := q.measure()
	return &backlog{queue: q, full: limit, limit: limit}
}

// accepted counts a connection, and adapts the limit once in backlogInterval.
func (b *backlog) accepted(now time.Time) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.accepts++
	passed := now.Sub(b.since)
	if passed < backlogInterval {
		return
	}
	queued, _ := b.queue.measure()
	want := float64(b.limit) * math.Pow(backlogGrowth, passed.Seconds())
	isLong := queued >= minBacklog/2
	if b.wasLong && isLong && passed < maxBacklogWait { // the node has accepted as many as it can
		want = max(float64(b.accepts)*maxBacklogWait.Seconds()/passed.Seconds(), minBacklog)
	}
	if limit := int(min(want, float64(b.full))); limit != b.limit && b.full > 0 {
		b.limit = limit
		b.queue.setLimit(limit)
	}
	b.since, b.wasLong, b.accepts = now, isLong, 0
}
