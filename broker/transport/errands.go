package transport

import (
	"runtime"

	"github.com/shoalmq/shoal/broker/lockorder"
)

// errands are short tasks that may be due for thousands of connections at once, such as all SUBACKs
// that have waited for a dead node. With a goroutine each, they would fill the queues of all
// processors, and every message would wait for the last of them. So a few goroutines, the runners,
// take one after the other. They use at most half of the processors. The queue needs no limit of
// its own: each errand answers a packet, and the User limits the packets that wait for answers.
type errands struct {
	mu      lockorder.Mutex[errands]
	waiting []errand // the oldest first
	runners int      // not 0 while any is waiting
}

type errand struct {
	c  *Conn
	do func()
}

// Later calls f soon in another goroutine, writes its output, and drops c, which the caller must
// Hold and may have locked. Other connections wait for f. So it must be short, and must not wait for
// anything.
func (h *Hub) Later(c *Conn, f func()) {
	e := &h.errands
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waiting = append(e.waiting, errand{c, f})
	if e.runners == 0 || len(e.waiting) > e.runners*connsPerFlush && e.runners < runtime.GOMAXPROCS(0)/2 {
		e.runners++
		h.tasks.Go(h.runErrands) // with the lock: until f is taken, the Hub cannot close
	}
}

// runErrands is a runner. It returns when nothing is left.
func (h *Hub) runErrands() {
	growStack()
	var some [connsPerFlush]errand
	for n := h.errands.take(some[:]); n > 0; n = h.errands.take(some[:]) {
		h.Enter()
		for _, x := range some[:n] {
			x.do()
			x.c.Drop()
		}
		h.Leave()
		runtime.Gosched() // goroutines that were woken meanwhile may wait for this processor
	}
}

// take moves the oldest errands to some. If there are none, the calling runner must exit.
func (e *errands) take(some []errand) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n = copy(some, e.waiting)
	clear(e.waiting[:n])
	if e.waiting = e.waiting[n:]; n == 0 {
		e.waiting = nil
		e.runners--
	}
	return n
}
