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
	// maxLinearTargets is the largest number of targets that are searched one by one.
	maxLinearTargets = 32
	// maxEndedSessions bounds the ended sessions (≈ 1 KiB each) that cached matches may still refer
	// to.
	maxEndedSessions = 1024
	// subscriptionBytes estimates the overhead of a subscription, without its Topic Filter.
	subscriptionBytes = 180
	// includedLevels is how many levels of a filter subscriptionBytes includes. Each further level costs levelBytes: it may need a trie
	// node here and one among the routes of every node of the cluster. Filters that differ only in their last level need half as
	// many trie nodes as they have levels.
	includedLevels, levelBytes = 8, 45
	// removeBatch is how many subscriptions RemoveAll removes before it releases the lock. That takes
	// about a millisecond.
	removeBatch = 1024
	// maxMembersPerCall bounds the members of a Shared Subscription that one call of Members
	// returns. That takes some microseconds.
	maxMembersPerCall = 16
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
	maxBytes int // the limit for one session
	trie     topic.Trie[*subscribers[S]]
	patterns topic.Patterns[S]
	// shares are the members of Shared Subscriptions, by the whole filter with $share.
	shares map[string]*share[S]
	// cache holds the matches of Topic Names that were used lately.
	cache *topic.Cache[[]Target[S]]
	// endedSessions counts the sessions with subscriptions that have ended since cache was cleared. The cache
	// may still refer to them, and to the outdated targets of changed filters. staleBytes is the size
	// of those targets, and maxStaleBytes its limit.
	endedSessions, staleBytes, maxStaleBytes int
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
	session S
	group   *subscribers[S]
	index   int32  // index in group.list; unused for a Shared Subscription
	hash    uint32 // hash of the filter, used by Set
}

// subscribers are the subscriptions of one Topic Filter.
type subscribers[S any] struct {
	filter string // includes $share for a Shared Subscription
	list   []*subscription[S]
	// targets has the target of each subscription in list, in the same order; nil until it is
	// needed. All Topic Names that match only this filter share it.
	targets atomic.Pointer[[]Target[S]]
}

// New returns an Index that holds up to maxBytes of subscriptions for one session, and
// cacheBytes of cached matches.
func New[S Subscriber[S]](maxBytes, cacheBytes int) *Index[S] {
	return &Index[S]{maxBytes: maxBytes, maxStaleBytes: cacheBytes, trie: topic.Trie[*subscribers[S]]{Unordered: true}, patterns: topic.Patterns[S]{}, shares: make(map[string]*share[S]), cache: topic.NewCache[[]Target[S]](cacheBytes)}
}

// IsShared reports whether a valid filter belongs to a Shared Subscription.
func IsShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// Bytes estimates the memory of a subscription with its Topic Filter.
func Bytes(filter string) int {
	return subscriptionBytes + len(filter) + levelBytes*max(strings.Count(filter, "/")-includedLevels, 0)
}

// Add adds or replaces a subscription ([MQTT-3.8.4-3]). Then the caller requests a route and
// calls Routed. When the new route exists, the caller removes the former one, unless it is
// NoRoute. If former is Unrouted, Add has done nothing: the caller must first request the route of
// its earlier call. ok is false if the session has ended, or would exceed most subscriptions, the
// limit in bytes or topic.MaxPatterns. grown is the additional memory in bytes.
func (x *Index[S]) Add(s S, p *shoalpb.Subscription, most int) (former int8, grown int, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	set := s.Subscriptions()
	sub, former := set.find(p.Filter), NoRoute
	switch {
	case set.ended:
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
	x.invalidate(sub.group)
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
	sub := &subscription[S]{session: s}
	if IsShared(filter) {
		x.Shared.Add(1)
		x.addMember(filter, sub)
	} else {
		place := x.trie.Grow(filter)
		if *place == nil {
			*place = &subscribers[S]{filter: filter}
		}
		group := *place
		sub.group, sub.index = group, int32(len(group.list))
		group.list = append(group.list, sub)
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
	group := sub.group
	x.patterns.Remove(sub.session, group.filter)
	if IsShared(group.filter) {
		x.Shared.Add(-1)
		x.removeMember(sub)
		return
	}
	last := len(group.list) - 1
	group.list[sub.index] = group.list[last]
	group.list[sub.index].index = sub.index
	group.list[last] = nil
	group.list = group.list[:last]
	if last == 0 {
		group.list = nil
		x.trie.Delete(group.filter)
	}
	x.invalidate(group)
}

// invalidate must be called after every change of a filter's subscriptions. mu is held.
func (x *Index[S]) invalidate(group *subscribers[S]) {
	if IsShared(group.filter) { // Match ignores these
		return
	}
	x.cache.Change(group.filter)
	if old := group.targets.Swap(nil); old != nil {
		x.staleBytes += len(*old) * int(unsafe.Sizeof(Target[S]{}))
	}
	if x.staleBytes > x.maxStaleBytes {
		x.clearCache()
	}
}

// clearCache removes all cached matches. mu is held.
func (x *Index[S]) clearCache() {
	x.cache.Clear()
	x.endedSessions, x.staleBytes = 0, 0
}

// RemoveAll removes the subscriptions of a session that ends, and makes Add refuse new ones. It
// calls remove, without holding its lock, with the routes that were requested for them. It returns
// how many bytes these subscriptions took. Others can use the Index between batches, so Remove may
// still remove some of the subscriptions.
func (x *Index[S]) RemoveAll(s S, remove func([]topic.Route)) (bytes int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	set := s.Subscriptions()
	set.ended = true
	if set.count == 0 {
		return 0
	}
	page := make([]topic.Route, 0, min(int(set.count), removeBatch))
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
		bytes += Bytes(sub.group.filter)
		if sub.route != NoRoute {
			page = append(page, topic.Route{Filter: sub.group.filter, QoS: uint8(sub.route)})
		}
		if len(page) == removeBatch {
			flush()
		}
	}
	*set = Set[S]{ended: true}
	if x.endedSessions++; x.endedSessions > maxEndedSessions {
		x.clearCache()
	}
	if len(page) > 0 {
		flush()
	}
	return bytes
}

// Len returns how many subscriptions a session has.
func (x *Index[S]) Len(s S) int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return int(s.Subscriptions().count)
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
		if sub != nil && strings.HasPrefix(sub.group.filter, prefix) {
			list = append(list, &shoalpb.Subscription{
				Filter: sub.group.filter, Qos: uint32(sub.QoS), NoLocal: sub.NoLocal, RetainAsPublished: sub.Retain,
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
	x.maxBytes, x.maxStaleBytes = maxBytes, cacheBytes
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
	x.clearCache()
}
