package link

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// resumedSubscriptions are those that a session had when it was resumed. Most devices repeat them after each CONNECT. That
// changes nothing unless a retained message matches, so this node looks for one and then answers without a log entry.
//
// Only the owner of a session changes its subscriptions. So they are known until the link sends a command for that.
// A nil value knows none. Safe for concurrent use.
type resumedSubscriptions struct {
	// Immutable.
	link   *Link
	source routing.Source // the shard that has numbered route
	route  uint64

	// mu guards the rest. It is held while waiting requests are sent, so that no later one overtakes them.
	mu           lockorder.Mutex[resumedSubscriptions]
	fingerprints []uint64 // of those that have not been repeated
	waiting      []*repeatedSubscribe
}

// repeatedSubscribe is a request that waits for its search.
type repeatedSubscribe struct {
	*subscribeRequest
	began time.Time
	timer *time.Timer
}

func newResumedSubscriptions(l *Link, a *shoalpb.OpenAnswer) *resumedSubscriptions {
	if len(a.Subscriptions) == 0 {
		return nil
	}
	// The answer of a shard on this node is part of its state.
	return &resumedSubscriptions{link: l, source: routing.Source{Group: l.shard()}, route: a.Route, fingerprints: slices.Clone(a.Subscriptions)}
}

// repeat takes care of r if that only repeats subscriptions. Otherwise the caller must send it.
func (k *resumedSubscriptions) repeat(r *subscribeRequest) bool {
	if k == nil {
		return false
	}
	n := k.link.proc.N
	var filters []string
	for i, group := range n.SendGroups(r.subs) {
		if group != 0 && r.subs[i].RetainHandling == 0 { // 1 asks only if the subscription is new
			filters = append(filters, r.subs[i].Filter)
		}
	}
	x := k.add(r)
	if x == nil {
		k.end()
		return false
	}
	n.View.Visible.Await(k.source, k.route, func(err error) {
		if err != nil || len(filters) == 0 {
			k.finish(x, err == nil)
			return
		}
		k.link.proc.searches.addPaced(filters, func(found []bool, err error) { k.finish(x, err == nil && !slices.Contains(found, true)) })
	})
	return true
}

// add makes r wait. It returns nil if one of its subscriptions is not known, or if the client has got messages: then SUBACK
// follows the commit of their acknowledgements.
func (k *resumedSubscriptions) add(r *subscribeRequest) *repeatedSubscribe {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.source.Group != k.link.shard() || k.link.durable.subscriber.delivered.Load() > 0 {
		return nil
	}
	for _, sub := range r.subs {
		i := slices.Index(k.fingerprints, shard.Fingerprint(sub))
		if i < 0 {
			return nil
		}
		k.fingerprints = slices.Delete(k.fingerprints, i, i+1)
	}
	x := &repeatedSubscribe{r, time.Now(), time.AfterFunc(repeatPatience, k.end)}
	k.waiting = append(k.waiting, x)
	return x
}

// finish answers x if nothing has to be done for it, and else leaves that to the shard.
func (k *resumedSubscriptions) finish(x *repeatedSubscribe, nothingToDo bool) {
	if !nothingToDo || !k.link.proc.N.View.Lease.IsValid() { // without a lease there may be another owner
		k.end()
		return
	}
	k.mu.Lock()
	i := slices.Index(k.waiting, x)
	if i >= 0 {
		k.waiting = slices.Delete(k.waiting, i, i+1)
	}
	if len(k.waiting)+len(k.fingerprints) == 0 {
		k.link.durable.resumed.Store(nil)
	}
	k.mu.Unlock()
	if i >= 0 {
		x.timer.Stop()
		x.done(slices.Repeat([]bool{true}, len(x.subs)), nil)
	}
}

// end sends the waiting requests to the shard, and forgets the subscriptions.
func (k *resumedSubscriptions) end() {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, x := range k.waiting {
		x.timer.Stop()
		x.searched = time.Since(x.began)
		x.send()
	}
	k.waiting, k.fingerprints = nil, nil
	k.link.durable.resumed.Store(nil)
}
