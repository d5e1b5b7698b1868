// Package subscriptions keeps the subscriptions of a node's transient sessions and finds
// those that match a message. Subscriptions of durable sessions are in their shards.
//
// An Index has one lock. While holding it, an Index calls only the two methods of its
// Subscribers.
package subscriptions

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

const (
	// fewTargets is the largest number of targets that are searched one by one.
	fewTargets = 32
	// maxGone bounds the ended sessions (≈ 1 KiB each) that cached matches may still refer
	// to.
	maxGone = 1024
	// subscriptionBytes estimates the overhead of a subscription, without its Topic Filter.
	subscriptionBytes = 180
	// fewLevels is how many levels a filter has for subscriptionBytes. Each of the others may need a node
	// here and one among the routes of every node of the cluster: filters that differ only in their last level need half as many as
	// they have levels.
	fewLevels, levelBytes = 8, 45
	// removePage is how many subscriptions of a session that ends are removed while the lock is
	// held once. That takes about a millisecond.
	removePage = 1024
	// memberScan bounds the members of a Shared Subscription that one call of Members
	// returns. That takes some microseconds.
	memberScan = 16
)

// Subscriber is a session with subscriptions. Each method always returns the same value.
type Subscriber[S any] interface {
	comparable
	ClientID() string
	Subscriptions() *Set[S]
}

// Index holds the subscriptions of all transient sessions. It is safe for concurrent use.
type Index[S Subscriber[S]] struct {
	// Count is the number of subscriptions, Shared the number of those that are shared.
	Count, Shared atomic.Int64
	// SingleCopy: no Target has Copies. Set it before the first Match.
	SingleCopy bool

	mu       lockorder.RWMutex[Index[S]]
	maxBytes int // for one session
	trie     topic.Trie[*subscribers[S]]
	patterns topic.Patterns[S]
	// shares are the members of Shared Subscriptions, by the whole filter with $share.
	shares map[string]*share[S]
	// cache holds the matches of Topic Names that were used lately.
	cache *topic.Cache[[]Target[S]]
	// gone counts the sessions with subscriptions that have ended since cache was cleared.
	// The cache may still refer to them. stale is the same for the targets that filters had before a
	// change, in bytes, up to maxStale.
	gone, stale, maxStale int
	// clock counts new subscriptions. A match at time t includes the subscriptions born at t
	// or before.
	clock uint64
}

// Subscription holds the options of a client's subscription.
type Subscription struct {
	// Born is the Index's clock when the subscription was made, or last replaced with Retain
	// Handling 0.
	Born uint64
	ID   uint32 // Subscription Identifier, 0 for none
	QoS  uint8
	// route is the QoS of the route for this subscription, NoRoute until the route is requested.
	route int8
	// NoLocal and Retain are the options No Local and Retain As Published.
	NoLocal, Retain bool
	RetainHandling  uint8
}

const (
	// NoRoute means that there is no route.
	NoRoute = -1
	// Unrouted is the answer of Add if nobody has called Routed for the same subscription yet.
	Unrouted = -2
)

// subscription is one client's subscription to one Topic Filter.
type subscription[S any] struct {
	Subscription
	to    S
	of    *subscribers[S]
	index int32  // index in of.list; unused for a Shared Subscription
	hash  uint32 // of the filter, for Set
}

// subscribers are the subscriptions of one Topic Filter.
type subscribers[S any] struct {
	filter string // of a Shared Subscription with $share
	list   []*subscription[S]
	// targets has the target of each subscription in list, in the same order; nil until it is
	// needed. All Topic Names that match only this filter share it.
	targets atomic.Pointer[[]Target[S]]
}

// New returns an Index that holds up to maxBytes of subscriptions for one session, and
// cacheBytes of cached matches.
func New[S Subscriber[S]](maxBytes, cacheBytes int) *Index[S] {
	return &Index[S]{maxBytes: maxBytes, maxStale: cacheBytes, trie: topic.Trie[*subscribers[S]]{Unordered: true}, patterns: topic.Patterns[S]{}, shares: make(map[string]*share[S]), cache: topic.NewCache[[]Target[S]](cacheBytes)}
}

// IsShared reports whether a valid filter belongs to a Shared Subscription.
func IsShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// Bytes estimates the memory of a subscription with its Topic Filter.
func Bytes(filter string) int {
	return subscriptionBytes + len(filter) + levelBytes*max(strings.Count(filter, "/")-fewLevels, 0)
}

// Add adds or replaces a subscription ([MQTT-3.8.4-3]). Then the caller requests a route and
// calls Routed. When the new route exists, the caller removes the former one, unless it is
// NoRoute. If it is Unrouted, Add has done nothing: the caller must first request the route of
// its earlier call. ok is false if the session has ended, or would exceed most subscriptions, the
// limit in bytes or topic.MaxPatterns. grown is the additional memory in bytes.
func (x *Index[S]) Add(s S, p *shoalpb.Subscription, most int) (former int8, grown int, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	set := s.Subscriptions()
	sub, former := set.find(p.Filter), NoRoute
	switch {
	case set.gone:
		return NoRoute, 0, false
	case sub != nil && sub.route == NoRoute:
		return Unrouted, 0, false
	case sub != nil:
		former = sub.route
	case int(set.count) >= most, int(set.bytes)+Bytes(p.Filter) > x.maxBytes, !x.patterns.Fit(s, p.Filter):
		return NoRoute, 0, false
	default:
		grown = Bytes(p.Filter)
		sub = x.insert(s, p.Filter)
	}
	if former == NoRoute || p.RetainHandling == 0 {
		x.clock++
		sub.Born = x.clock
	}
	sub.route = NoRoute
	sub.ID, sub.QoS = p.Identifier, uint8(p.Qos)
	sub.NoLocal, sub.Retain, sub.RetainHandling = p.NoLocal, p.RetainAsPublished, uint8(p.RetainHandling)
	x.changed(sub.of)
	return former, grown, true
}

// Routed records that routes were requested. It returns those whose subscriptions have been
// removed meanwhile: the caller must remove these routes.
func (x *Index[S]) Routed(s S, routes []topic.Route) (gone []topic.Route) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, route := range routes {
		if sub := s.Subscriptions().find(route.Filter); sub != nil {
			sub.route = int8(route.QoS)
		} else {
			gone = append(gone, route)
		}
	}
	return gone
}

func (x *Index[S]) insert(s S, filter string) *subscription[S] {
	sub := &subscription[S]{to: s}
	if IsShared(filter) {
		x.Shared.Add(1)
		x.join(filter, sub)
	} else {
		place := x.trie.Grow(filter)
		if *place == nil {
			*place = &subscribers[S]{filter: filter}
		}
		of := *place
		sub.of, sub.index = of, int32(len(of.list))
		of.list = append(of.list, sub)
	}
	set := s.Subscriptions()
	set.add(sub)
	set.bytes += int32(Bytes(filter))
	x.patterns.Add(s, filter)
	x.Count.Add(1)
	return sub
}

// Remove removes a subscription and returns its QoS, -1 if there was none.
func (x *Index[S]) Remove(s S, filter string) (qos int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	set := s.Subscriptions()
	sub := set.find(filter)
	if sub == nil {
		return -1
	}
	set.remove(sub)
	set.bytes -= int32(Bytes(filter))
	x.unlink(sub)
	return int(sub.QoS)
}

func (x *Index[S]) unlink(sub *subscription[S]) {
	x.Count.Add(-1)
	of := sub.of
	x.patterns.Remove(sub.to, of.filter)
	if IsShared(of.filter) {
		x.Shared.Add(-1)
		x.part(sub)
		return
	}
	last := len(of.list) - 1
	of.list[sub.index] = of.list[last]
	of.list[sub.index].index = sub.index
	of.list[last] = nil
	of.list = of.list[:last]
	if last == 0 {
		of.list = nil
		x.trie.Delete(of.filter)
	}
	x.changed(of)
}

// changed must be called after every change of a filter's subscriptions. mu is held.
func (x *Index[S]) changed(of *subscribers[S]) {
	if IsShared(of.filter) { // Match ignores these
		return
	}
	x.cache.Change(of.filter)
	if old := of.targets.Swap(nil); old != nil {
		x.stale += len(*old) * int(unsafe.Sizeof(Target[S]{}))
	}
	if x.stale > x.maxStale {
		x.forget()
	}
}

// forget removes all cached matches. mu is held.
func (x *Index[S]) forget() {
	x.cache.Clear()
	x.gone, x.stale = 0, 0
}

// RemoveAll removes the subscriptions of a session that ends, and makes Add refuse new ones.
// It calls remove, without holding its lock, with the routes that were requested for them. It
// returns how many bytes these subscriptions took. Others can use the Index after each page: Remove
// may still take some away.
func (x *Index[S]) RemoveAll(s S, remove func([]topic.Route)) (bytes int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	set := s.Subscriptions()
	set.gone = true
	if set.count == 0 {
		return 0
	}
	page := make([]topic.Route, 0, min(int(set.count), removePage))
	flush := func() {
		x.mu.Unlock()
		remove(page)
		x.mu.Lock()
		page = page[:0]
	}
	for i := uint32(0); set.count > 0; {
		sub := set.slots[i]
		if sub == nil {
			i = set.next(i)
			continue
		}
		set.remove(sub)
		x.unlink(sub)
		bytes += Bytes(sub.of.filter)
		if sub.route != NoRoute {
			page = append(page, topic.Route{Filter: sub.of.filter, QoS: uint8(sub.route)})
		}
		if len(page) == removePage {
			flush()
		}
	}
	*set = Set[S]{gone: true}
	if x.gone++; x.gone > maxGone {
		x.forget()
	}
	if len(page) > 0 {
		flush()
	}
	return bytes
}

// Now returns the clock.
func (x *Index[S]) Now() uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.clock
}

// Lookup returns a subscription of a session.
func (x *Index[S]) Lookup(s S, filter string) (sub Subscription, ok bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if p := s.Subscriptions().find(filter); p != nil {
		return p.Subscription, true
	}
	return sub, false
}

// List returns the subscriptions of a session whose filters begin with prefix, in no order, and
// how many subscriptions the session has.
func (x *Index[S]) List(s S, prefix string) (list []*shoalpb.Subscription, all int) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	set := s.Subscriptions()
	for _, sub := range set.slots {
		if sub != nil && strings.HasPrefix(sub.of.filter, prefix) {
			list = append(list, &shoalpb.Subscription{
				Filter: sub.of.filter, Qos: uint32(sub.QoS), NoLocal: sub.NoLocal, RetainAsPublished: sub.Retain,
				RetainHandling: uint32(sub.RetainHandling), Identifier: sub.ID,
			})
		}
	}
	return list, int(set.count)
}

// SetLimits replaces the arguments of New. A session that has more keeps its subscriptions.
func (x *Index[S]) SetLimits(maxBytes, cacheBytes int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.maxBytes, x.maxStale = maxBytes, cacheBytes
	x.cache.SetLimit(cacheBytes)
}

// CacheBytes returns the memory of the cached matches.
func (x *Index[S]) CacheBytes() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.cache.Bytes()
}

// DropCache removes all cached matches.
func (x *Index[S]) DropCache() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.forget()
}
