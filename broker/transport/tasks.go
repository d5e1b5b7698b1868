package transport

import (
	"runtime"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// taskQueue holds short tasks that may be due for thousands of connections at once, such as all
// SUBACKs that have waited for a dead node. With a goroutine each, they would fill the run queues
// of all processors, and every message would wait for the last of them. So a few goroutines, the
// runners, run them in order, on at most half of the processors. The queue needs no limit of its
// own: each task answers a packet, and the User limits the packets that wait for answers.
type taskQueue struct {
	mu      lockorder.Mutex[taskQueue]
	waiting []task // the oldest first
	runners int    // not 0 while any is waiting
}

type task struct {
	c  *Conn
	do func()
}

// Later calls f soon in another goroutine, writes its output, and drops c, which the caller must
// Hold and may have locked. Other connections wait for f. So it must be short, and must not wait for
// anything.
func (h *Hub) Later(c *Conn, f func()) {
	q := &h.tasks
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, task{c, f})
	if q.runners == 0 || len(q.waiting) > q.runners*connsPerFlush && q.runners < runtime.GOMAXPROCS(0)/2 {
		q.runners++
		h.goroutines.Go(h.runTasks) // with the lock: until f is taken, the Hub cannot close
	}
}

// runTasks is a runner. It returns when nothing is left.
func (h *Hub) runTasks() {
	var some [connsPerFlush]task
	for n := h.tasks.take(some[:]); n > 0; n = h.tasks.take(some[:]) {
		h.Enter()
		for _, x := range some[:n] {
			x.do()
			x.c.Drop()
		}
		h.Leave()
		// Goroutines that the tasks have woken may wait for this processor. With one processor and
		// 5,000 tasks of 10 µs, they wait for 14 tasks on average instead of 365.
		runtime.Gosched()
	}
}

// take moves the oldest tasks to some. If there are none, the calling runner must exit.
func (q *taskQueue) take(some []task) (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = copy(some, q.waiting)
	clear(q.waiting[:n])
	if q.waiting = q.waiting[n:]; n == 0 {
		q.waiting = nil
		q.runners--
	}
	return n
}
