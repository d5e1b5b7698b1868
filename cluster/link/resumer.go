package link

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// spaceRetryInterval is how often links that wait for room try again although nothing has changed. That repeats refused commands,
// and tells their connections that they still wait.
const spaceRetryInterval = time.Second

// resumer resumes links whose publishes wait. Safe for concurrent use.
type resumer struct {
	// Immutable.
	lease *routing.Lease
	wake  task.Signal
	space task.Signal // set when there may be room

	// Guarded by mu.
	mu       sync.Mutex
	ready    []*Link // links to resume now
	parked   []*Link // links to resume while the lease is valid
	retrying bool    // a timer will wake run for the parked links
	// needSpace has the links that have just begun to wait for room; run keeps the earlier ones.
	needSpace []heldLink
}

// heldLink is a link with the room that it waits for.
type heldLink struct {
	link     *Link
	shortage error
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

// parkForSpace resumes l when there may be room.
func (r *resumer) parkForSpace(l *Link, shortage error) {
	r.mu.Lock()
	r.needSpace = append(r.needSpace, heldLink{l, shortage})
	r.mu.Unlock()
	r.wake.Set()
}

// run resumes links when they may continue.
func (r *resumer) run(ctx context.Context) {
	needSpace := map[*Link]bool{} // its random order gives each link the same chance of a little room
	var retry <-chan time.Time
	for {
		space := false
		select {
		case <-r.wake:
		case <-r.space:
			space = true
		case <-retry:
			space, retry = true, nil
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
		for _, x := range added {
			if x.link.isBlocked() { // credit may have let it go on
				x.link.reportHeld(x.shortage)
				needSpace[x.link] = true
			}
		}
		if space {
			list = slices.AppendSeq(list, maps.Keys(needSpace))
			clear(needSpace)
		}
		if retry == nil && len(needSpace) > 0 {
			retry = time.After(spaceRetryInterval)
		}
		for _, l := range list {
			l.resume()
		}
	}
}
