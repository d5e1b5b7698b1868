package link

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// resumer resumes links whose publishes wait. Safe for concurrent use.
type resumer struct {
	// Immutable.
	lease *routing.Lease
	wake  task.Signal
	space task.Signal // set when there may be disk space

	// Guarded by mu.
	mu       sync.Mutex
	ready    []*Link // links to resume now
	parked   []*Link // links to resume while the lease is valid
	retrying bool    // a timer will wake run for the parked links
	// needSpace has the links that have just begun to wait for disk space; run keeps the earlier ones.
	needSpace []*Link
}

func newResumer(lease *routing.Lease) *resumer {
	return &resumer{lease: lease, wake: task.NewSignal(), space: task.NewSignal()}
}

// add resumes l as soon as possible.
func (r *resumer) add(l *Link) {
	r.mu.Lock()
	r.ready = append(r.ready, l)
	r.mu.Unlock()
	r.wake.Set()
}

// park resumes l when the lease is valid again. If the lease is valid now, l waits for something else, such
// as a full outbox or an earlier message, and is tried again after a short delay. A register that becomes
// free wakes the resumer earlier: see Link.releaseRegister.
func (r *resumer) park(l *Link) {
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

// parkForSpace resumes l when there may be disk space.
func (r *resumer) parkForSpace(l *Link) {
	r.mu.Lock()
	r.needSpace = append(r.needSpace, l)
	r.mu.Unlock()
	r.wake.Set()
}

// run resumes links when they may continue.
func (r *resumer) run(ctx context.Context) {
	var needSpace []*Link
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
		added := r.needSpace
		r.needSpace = nil
		r.mu.Unlock()
		for _, l := range added {
			l.reportHeld(true)
		}
		needSpace = append(needSpace, added...)
		if space {
			list = append(list, needSpace...)
			needSpace = nil
		}
		for _, l := range list {
			l.resume()
		}
	}
}
