package routing

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/task"
)

// Source names a stream of route changes into the directory: that of this process (Boot) or
// that of a shard's outbox (Group).
type Source struct {
	Boot  uint64
	Group uint32
}

// Visibility waits until a changed route is known to every node that may use its directory
// copy. That is so when this node's copy has applied the change at index i, and the visible
// index is at least i. One goroutine checks this; applying directory entries only wakes it.
type Visibility struct {
	v           *View
	waitSeconds prometheus.Observer // how long each wait took
	Wake        task.Signal

	mu        lockorder.Mutex[Visibility]
	unapplied map[Source][]*waiter // this node's copy has not applied the change yet
	toCheck   map[Source]bool      // sources in unapplied that have to be checked
	applied   []*waiter            // applied by this node's copy, in order of index
}

// waiter is a call of Await that waits for its change to be visible.
type waiter struct {
	change uint64 // number of the change in its stream
	index  uint64
	since  time.Time
	done   func(error)
}

func newVisibility(v *View, took prometheus.Observer) *Visibility {
	return &Visibility{
		v: v, waitSeconds: took, Wake: task.NewSignal(), unapplied: make(map[Source][]*waiter), toCheck: make(map[Source]bool),
	}
}

// Await calls done when change k of source is visible everywhere. Change 0 always is.
func (v *Visibility) Await(source Source, k uint64, done func(error)) {
	lockorder.NoneHeld("a done function") // done may be called at once
	if k == 0 {
		done(nil)
		return
	}
	v.mu.Lock()
	v.unapplied[source] = append(v.unapplied[source], &waiter{change: k, since: time.Now(), done: done})
	v.toCheck[source] = true
	v.mu.Unlock()
	v.Wake.Set()
}

// Wait is like Await, but blocks.
func (v *Visibility) Wait(ctx context.Context, source Source, k uint64) error {
	done := make(chan error, 1)
	v.Await(source, k, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// noteEffects marks the sources whose routes this node's copy has changed, and wakes Run if one of
// them has waiters.
func (v *Visibility) noteEffects(eff *directory.Effects) {
	if len(eff.Routed) == 0 && !eff.All {
		return
	}
	v.mu.Lock()
	if eff.All {
		for source := range v.unapplied {
			v.toCheck[source] = true
		}
	}
	for _, s := range eff.Routed {
		if source := (Source{Group: s.Group}); s.Node == "" && len(v.unapplied[source]) > 0 {
			v.toCheck[source] = true
		}
		if s.Node != v.v.node {
			continue
		}
		for source := range v.unapplied { // the process names its stream by its first boot
			if source.Group == 0 {
				v.toCheck[source] = true
			}
		}
	}
	some := len(v.toCheck) > 0
	v.mu.Unlock()
	if some {
		v.Wake.Set()
	}
}

// Run calls the done functions of waiters whose changes have become visible.
func (v *Visibility) Run(ctx context.Context) {
	for {
		select {
		case <-v.Wake:
		case <-ctx.Done():
			return
		}
		v.mu.Lock()
		v.collectApplied()
		over := v.takeVisible()
		v.mu.Unlock()
		for _, w := range over {
			v.waitSeconds.Observe(time.Since(w.since).Seconds())
			w.done(nil)
		}
	}
}

// collectApplied moves waiters from unapplied to applied once this node's copy has their changes.
// Called with mu held.
func (v *Visibility) collectApplied() {
	if len(v.toCheck) == 0 {
		return
	}
	v.v.Read(func(d *Machine) {
		for source := range v.toCheck {
			node := ""
			if source.Group == 0 {
				node = v.v.node
			}
			last := d.RouteIndex(node, source.Boot, source.Group)
			v.unapplied[source] = filterWaiters(v.unapplied[source], func(w *waiter) bool {
				if w.change > last {
					return true
				}
				w.index = d.Machine.Applied()
				v.applied = append(v.applied, w)
				return false
			})
			if len(v.unapplied[source]) == 0 {
				delete(v.unapplied, source)
			}
		}
	})
	clear(v.toCheck)
}

// takeVisible removes and returns the waiters whose index is visible. Called with mu held.
func (v *Visibility) takeVisible() (over []*waiter) {
	visible := v.v.Lease.Visible()
	n := 0
	for n < len(v.applied) && v.applied[n].index <= visible {
		n++
	}
	over = v.applied[:n:n]
	v.applied = v.applied[n:]
	return over
}

// Expire fails the waiters that began before limit.
func (v *Visibility) Expire(limit time.Time) {
	var old []*waiter
	young := func(w *waiter) bool {
		if w.since.Before(limit) {
			old = append(old, w)
			return false
		}
		return true
	}
	v.mu.Lock()
	v.applied = filterWaiters(v.applied, young)
	for source, list := range v.unapplied {
		if v.unapplied[source] = filterWaiters(list, young); len(v.unapplied[source]) == 0 {
			delete(v.unapplied, source)
		}
	}
	v.mu.Unlock()
	for _, w := range old {
		w.done(session.ErrUnavailable)
	}
}

// filterWaiters keeps the waiters for which f returns true. It works in place.
func filterWaiters(list []*waiter, f func(*waiter) bool) []*waiter {
	left := list[:0]
	for _, w := range list {
		if f(w) {
			left = append(left, w)
		}
	}
	clear(list[len(left):])
	return left
}
