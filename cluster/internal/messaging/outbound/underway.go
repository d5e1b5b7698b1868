package outbound

import (
	"context"
	"sync"
)

// A retained publish goes to its register and to the matching subscribers, and either may get it first. A
// new subscription reads the registers, so it has to wait for publishes that are under way:
//
//   - before it reads, so that the register has each publish that was matched before the subscription
//     was visible;
//   - after it has read, so that a publish that is in the register and has matched the subscription is
//     delivered live before the page is used.
//
// This wait is called settling, and has two steps. First every process waits for its publishes, which count
// from before the match until all targets have answered. For a QoS 2 message of a durable session, that
// target is the publisher's shard. Then every shard waits, because its outbox may send a publish further.
// Publishes of a fenced process need no wait: a target that has applied the fence accepts no more of them.
//
// Nearly all new subscriptions match no retained message. They need only the wait before the read, and
// nobody has to ask the processes for it: whenever a process reports its index of the directory, it also
// reports up to which index it has settled. See lease.Table.Settled.

// underway has the retained publishes of a process that some target has not answered. Safe for concurrent
// use.
type underway struct {
	mu      sync.Mutex
	last    uint64
	open    map[uint64]underwayPublish // by number
	waiters map[*underwayWait]struct{}
}

type underwayPublish struct {
	register uint32 // the shard that had the topic's register when the cluster was created
	seen     uint64 // index of the directory that the match has seen at least
}

// underwayWait is a call of Wait. left has the numbers of the publishes that it still waits for.
type underwayWait struct {
	left map[uint64]struct{}
	done chan struct{}
}

// Begin registers a publish before it is matched. seen is the index that the directory copy has
// applied. The caller calls end, at least once, when all targets have answered.
func (u *underway) Begin(register uint32, seen uint64) (end func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last++
	n := u.last
	if u.open == nil {
		u.open = make(map[uint64]underwayPublish)
	}
	u.open[n] = underwayPublish{register, seen}
	return func() { u.end(n) }
}

func (u *underway) end(n uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.open, n)
	for w := range u.waiters {
		delete(w.left, n)
		if len(w.left) == 0 {
			delete(u.waiters, w)
			close(w.done)
		}
	}
}

// Settled returns the highest index of the directory, at most applied, that the match of every unanswered
// publish has seen. applied is what this node's copy had applied before the call.
func (u *underway) Settled(applied uint64) uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range u.open {
		applied = min(applied, p.seen)
	}
	return applied
}

// Wait waits for the publishes that are now on their way to the registers of a shard, or to
// all if register is 0.
func (u *underway) Wait(ctx context.Context, register uint32) error {
	w := &underwayWait{left: make(map[uint64]struct{}), done: make(chan struct{})}
	u.mu.Lock()
	for n, r := range u.open {
		if r.register == register || register == 0 {
			w.left[n] = struct{}{}
		}
	}
	if len(w.left) == 0 {
		u.mu.Unlock()
		return nil
	}
	if u.waiters == nil {
		u.waiters = make(map[*underwayWait]struct{})
	}
	u.waiters[w] = struct{}{}
	u.mu.Unlock()
	select {
	case <-w.done:
		return nil
	case <-ctx.Done():
		u.mu.Lock()
		delete(u.waiters, w)
		u.mu.Unlock()
		return ctx.Err()
	}
}
