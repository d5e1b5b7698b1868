package link

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// spaceRetryInterval is how often links that wait for room try again although nothing has changed. That repeats refused commands,
// and tells their connections that they still wait.
const spaceRetryInterval = time.Second

// resumer resumes links whose publishes wait. Safe for concurrent use.
type resumer struct {
	// Immutable.
	lease *routing.Lease
	added task.Signal // set when ready or needSpace has grown
	wake  task.Signal // set when the parked links should try again
	space task.Signal // set when there may be room

	// Guarded by mu.
	mu       sync.Mutex
	ready    map[*Link]bool // links to resume now
	parked   map[*Link]bool // links to resume at wake, while the lease is valid
	retrying bool           // a timer will wake run for the parked links
	// needSpace has the links that have just begun to wait for room; run keeps the earlier ones.
	needSpace []heldLink
}

// heldLink is a link with the room that it waits for.
type heldLink struct {
	link     *Link
	shortage error
}

func newResumer(lease *routing.Lease) *resumer {
	return &resumer{
		lease: lease, added: task.NewSignal(), wake: task.NewSignal(), space: task.NewSignal(),
		ready: map[*Link]bool{}, parked: map[*Link]bool{},
	}
}

// add resumes l as soon as possible.
func (r *resumer) add(l *Link) {
	r.mu.Lock()
	r.ready[l] = true
	r.mu.Unlock()
	r.added.Set()
}

// park resumes l when the lease is valid again, or a stream has confirmed a position. An answer to one of l's own commands
// resumes it too: see Link.resumeAfterAnswer. The timer is for what nobody announces, such as an outbox that has room again.
func (r *resumer) park(l *Link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.parked[l] = true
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
	r.added.Set()
}

// run resumes links when they may continue.
func (r *resumer) run(ctx context.Context) {
	needSpace := map[*Link]bool{} // its random order gives each link the same chance of a little room
	var retry <-chan time.Time
	for {
		space, woken := false, false
		select {
		case <-r.added:
		case <-r.wake:
			woken = true
		case <-r.space:
			space = true
		case <-retry:
			space, retry = true, nil
		case <-r.lease.Granted:
			woken = true
		case <-ctx.Done():
			return
		}
		r.mu.Lock()
		if woken && r.lease.IsValid() {
			maps.Copy(r.ready, r.parked)
			r.parked = map[*Link]bool{}
		}
		list := slices.Collect(maps.Keys(r.ready))
		r.ready = map[*Link]bool{} // a cleared map would keep the size of a storm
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
