package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// fairQueue shares the processors that compute hashes, or the requests to a back end, among the
// addresses of clients. Each
// address has a queue, and the queues are served in turn. So somebody who tries many
// passwords delays mostly its own logins: others wait for at most one of its hashes. It is
// safe for concurrent use.
type fairQueue struct {
	mu     sync.Mutex
	free   int // hashes that may start now; 0 while any login waits
	queues map[string]*addressQueue
	// order has the same queues. The first one is served next.
	order   []*addressQueue
	waiting int // total number waiting in all queues
}

// addressQueue has the waiting logins of one address. An empty queue is removed when its turn
// comes.
type addressQueue struct {
	from    string
	waiters []turn
}

// turn receives nil when the hash may be computed, or the reason why it must not be.
type turn chan error

var errTooManyLogins = errors.New("too many logins are waiting to be checked")

// newFairQueue returns a fairQueue that allows atOnce hashes at the same time.
func newFairQueue(atOnce int) *fairQueue {
	return &fairQueue{free: atOnce, queues: make(map[string]*addressQueue)}
}

// acquire waits until a client at the address from may compute a hash. If it returns nil, the
// caller must call release afterwards.
func (t *fairQueue) acquire(ctx context.Context, from string) error {
	w := t.enqueue(from)
	select {
	case err := <-w:
		return err
	case <-ctx.Done():
		t.cancel(from, w)
		return fmt.Errorf("%w: %w", errTooManyLogins, ctx.Err())
	}
}

func (t *fairQueue) enqueue(from string) turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := make(turn, 1)
	if t.free > 0 {
		t.free--
		w <- nil
		return w
	}
	q := t.queues[from]
	if q == nil {
		q = &addressQueue{from: from}
		t.queues[from] = q
		t.order = append(t.order, q)
	}
	q.waiters = append(q.waiters, w)
	t.waiting++
	if t.waiting > maxWaitingLogins {
		t.refuseLast(slices.MaxFunc(t.order, func(a, b *addressQueue) int { return len(a.waiters) - len(b.waiters) }))
	}
	return w
}

// refuseLast refuses the newest login in a queue. mu is held.
func (t *fairQueue) refuseLast(q *addressQueue) {
	last := len(q.waiters) - 1
	q.waiters[last] <- errTooManyLogins
	q.waiters = slices.Delete(q.waiters, last, last+1)
	t.waiting--
}

// cancel stops waiting. If the turn has come meanwhile, the next login gets it.
func (t *fairQueue) cancel(from string, w turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q := t.queues[from]; q != nil {
		if i := slices.Index(q.waiters, w); i >= 0 {
			q.waiters = slices.Delete(q.waiters, i, i+1)
			t.waiting--
			return
		}
	}
	if <-w == nil {
		t.grantNext()
	}
}

// release ends a turn.
func (t *fairQueue) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grantNext()
}

// grantNext gives a free turn to the next address. mu is held.
func (t *fairQueue) grantNext() {
	for len(t.order) > 0 {
		q := t.order[0]
		t.order[0] = nil
		t.order = t.order[1:]
		if len(q.waiters) == 0 {
			delete(t.queues, q.from)
			continue
		}
		q.waiters[0] <- nil
		q.waiters = slices.Delete(q.waiters, 0, 1)
		t.waiting--
		t.order = append(t.order, q)
		return
	}
	t.free++
}
