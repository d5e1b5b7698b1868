package link

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// resumer resumes connections whose publishes wait for former owners, for the lease, or for
// disk space.
type resumer struct {
	lease  *routing.Lease
	mu     sync.Mutex
	ready  []*publisher
	parked []*publisher
	// retrying: the parked ones will be tried again after a short delay.
	retrying bool
	// starved are the publishers that have just begun to wait for disk space; run keeps the
	// earlier ones.
	starved []*publisher
	wake    task.Signal
	// space is set when there may be disk space.
	space task.Signal
}

func newResumer(view *routing.View) *resumer {
	return &resumer{lease: view.Lease, wake: task.NewSignal(), space: task.NewSignal()}
}

func (r *resumer) add(l *publisher) {
	r.mu.Lock()
	r.ready = append(r.ready, l)
	r.mu.Unlock()
	r.wake.Set()
}

// lapsed parks l until the lease is valid again. If the lease is valid, l waits for an outbox
// that is full or for an earlier message, and is tried again after a short delay, or for a register: see registers.release.
func (r *resumer) lapsed(l *publisher) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parked = append(r.parked, l)
	if r.lease.IsValid() && !r.retrying { // one timer for all, or each wake would add another
		r.retrying = true
		time.AfterFunc(peers.RetryDelay, r.retry)
	}
}

func (r *resumer) retry() {
	r.mu.Lock()
	r.retrying = false
	r.mu.Unlock()
	r.wake.Set()
}

// starve parks l until there may be disk space.
func (r *resumer) starve(l *publisher) {
	r.mu.Lock()
	r.starved = append(r.starved, l)
	r.mu.Unlock()
	r.wake.Set()
}

// run resumes parked publishers when they may continue.
func (r *resumer) run(ctx context.Context) {
	var starved []*publisher
	for {
		space := false
		select {
		case <-r.wake:
		case <-r.space:
			space = true
		case <-r.lease.Granted:
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		list := r.ready
		r.ready = nil
		if r.lease.IsValid() {
			list = append(list, r.parked...)
			r.parked = nil
		}
		hungry := r.starved
		r.starved = nil
		r.mu.Unlock()
		for _, l := range hungry {
			l.tellHeld(true)
		}
		starved = append(starved, hungry...)
		if space {
			list = append(list, starved...)
			starved = nil
		}
		for _, l := range list {
			l.resume()
		}
	}
}
