//test:package slow

package listener

import (
	"testing"
	"time"
)

// modelQueue is the kernel's queue in front of a node. It has the time of arrival of each connection.
type modelQueue struct {
	arrived []time.Time
	limit   int
}

func (q *modelQueue) measure() (queued, limit int) { return len(q.arrived), q.limit }
func (q *modelQueue) setLimit(limit int)           { q.limit = limit }

// run lets so many connections arrive and be accepted in each tenth of a second. It returns the end, how long the last
// accepted one has waited, and how many found the queue full.
func (q *modelQueue) run(b *backlog, now time.Time, d time.Duration, arrive, accept int) (end time.Time, waited time.Duration, dropped int) {
	for end = now.Add(d); now.Before(end); now = now.Add(100 * time.Millisecond) {
		for range arrive {
			if len(q.arrived) < q.limit {
				q.arrived = append(q.arrived, now)
			} else {
				dropped++
			}
		}
		for range min(accept, len(q.arrived)) {
			waited, q.arrived = now.Sub(q.arrived[0]), q.arrived[1:]
			b.accepted(now)
		}
	}
	return end, waited, dropped
}

// TestBacklogIsServedInTime: however slowly a node accepts, those whom it accepts in a storm have not waited long.
func TestBacklogIsServedInTime(t *testing.T) {
	for _, accept := range []int{5, 10, 30, 200} {
		q := &modelQueue{limit: 4096}
		b := newBacklog(q)
		now, waited, _ := q.run(b, time.Now(), 2*time.Minute, 1000, accept)
		if waited > maxBacklogWait+time.Second/2 || len(q.arrived) < 4*accept {
			t.Errorf("at %d a second, a client has waited %v, and %d wait", 10*accept, waited, len(q.arrived))
		}
		if q.limit > 4096 {
			t.Errorf("the limit is %d, more than the system's", q.limit)
		}
		now, _, _ = q.run(b, now, 10*time.Second, 0, accept)
		if q.run(b, now.Add(time.Minute), time.Second, 1, accept); q.limit != 4096 {
			t.Errorf("a minute after the storm, the limit is %d", q.limit)
		}
	}
}

// TestBacklogTakesBursts: a node that keeps up turns nobody away, also if it was idle or nearly so.
func TestBacklogTakesBursts(t *testing.T) {
	q := &modelQueue{limit: 4096}
	b, now := newBacklog(q), time.Now()
	for _, pause := range []time.Duration{0, time.Second, 3 * time.Second, time.Hour} {
		var dropped int
		now, _, _ = q.run(b, now, 5*time.Second, 1, 200)
		if now, _, dropped = q.run(b, now.Add(pause), 2*time.Second, 380, 200); dropped > 0 {
			t.Errorf("after a pause of %v, %d were dropped", pause, dropped)
		}
	}
}
