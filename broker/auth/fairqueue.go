package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// turns shares the processors that compute hashes, or the requests to a back end, among the
// addresses of clients. Each
// address has a queue, and the queues are served in turn. So somebody who tries many
// passwords delays mostly its own logins: others wait for at most one of its hashes. It is
// safe for concurrent use.
type turns struct {
	mu     sync.Mutex
	free   int // hashes that may start now; 0 while any login waits
	queues map[string]*turnQueue
	// order has the same queues. The first one is served next.
	order   []*turnQueue
	waiting int // in all queues
}

// turnQueue has the waiting logins of one address. An empty queue is removed when its turn
// comes.
type turnQueue struct {
	from    string
	waiters []turn
}

// turn receives nil when the hash may be computed, or the reason why it must not be.
type turn chan error

var errTooManyLogins = errors.New("too many logins wait to be checked")

// newTurns returns turns that allow atOnce hashes at the same time.
func newTurns(atOnce int) *turns {
	return &turns{free: atOnce, queues: make(map[string]*turnQueue)}
}

// take waits until a client at the address from may compute a hash. If it returns nil, the
// caller must call give afterwards.
func (t *turns) take(ctx context.Context, from string) error {
	w := t.join(from)
	select {
	case err := <-w:
		return err
	case <-ctx.Done():
		t.leave(from, w)
		return fmt.Errorf("%w: %w", errTooManyLogins, ctx.Err())
	}
}

func (t *turns) join(from string) turn {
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
		q = &turnQueue{from: from}
		t.queues[from] = q
		t.order = append(t.order, q)
	}
	q.waiters = append(q.waiters, w)
	t.waiting++
	if t.waiting > maxWaitingLogins {
		t.refuseLast(slices.MaxFunc(t.order, func(a, b *turnQueue) int { return len(a.waiters) - len(b.waiters) }))
	}
	return w
}

// refuseLast refuses the newest login in a queue. mu is held.
func (t *turns) refuseLast(q *turnQueue) {
	last := len(q.waiters) - 1
	q.waiters[last] <- errTooManyLogins
	q.waiters = slices.Delete(q.waiters, last, last+1)
	t.waiting--
}

// leave stops waiting. If the turn has come meanwhile, the next login gets it.
func (t *turns) leave(from string, w turn) {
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
		t.next()
	}
}

// give ends a turn.
func (t *turns) give() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.next()
}

// next gives a free turn to the next address. mu is held.
func (t *turns) next() {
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
