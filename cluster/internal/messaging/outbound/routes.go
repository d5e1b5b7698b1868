package outbound

import (
	"strings"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/scheduling/batching"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ownRoutes are the routes of this process's transient subscribers: one for each Topic Filter, with the
// highest QoS that was requested. Safe for concurrent use.
type ownRoutes struct {
	// Immutable.
	boot   uint64
	source *source // the stream of commands to the directory
	view   *routing.View
	seats  func(share string) []byte // returns the topic.Seats of a Shared Subscription

	// mu guards the rest, and each changeResult.
	mu          lockorder.Mutex[ownRoutes]
	byFilter    map[string]ownRoute
	filterBytes int               // size of the keys of byFilter
	behind      map[string]uint32 // how many members are behind, by Shared Subscription
	takers      map[string]uint32 // how many members have QoS 1 or 2, by Shared Subscription
	claimedAt   uint64            // an index of the directory that includes the process's latest claim
}

type ownRoute struct {
	count  uint32        // subscribers
	qos    uint8         // requested from the directory
	result *changeResult // result of the latest change
}

// changeResult is the outcome of route changes that were sent together: all become visible, or all fail.
// It is separate from routeChanges, so that a route does not keep that in memory. ownRoutes.mu guards it.
type changeResult struct {
	// Every node knows the routes if settled is true and failed is false.
	settled, failed bool
	index           uint64 // once settled, an index of the directory that includes the changes
	waiting         []*routeWaiter
}

// routeChanges is one request to the directory: the changes that a call of Add, Remove or setBehind causes.
// That call owns it until send, and the source's goroutine afterwards.
type routeChanges struct {
	owner    *ownRoutes
	routes   []topic.Route       // routes that may change; used only to size the buffers
	change   shoalpb.RouteChange // buffer of add
	commands []Command           // each has up to routesPerCommand changes or about batchBytes; nil after the last answer
	result   *changeResult
	ticket   batching.Ticket
	answered int    // how many commands are answered
	last     uint64 // number of the last of them
	err      error  // an error among the answers
}

// routeWaiter is a call of Add that waits for its routes. Safe for concurrent use.
type routeWaiter struct {
	left atomic.Int32 // changeResults that it waits for, and one for Add itself
	err  atomic.Pointer[error]
	done func(error)
}

func (w *routeWaiter) settle(err error) {
	if err != nil {
		w.err.Store(&err)
	}
	if w.left.Add(-1) > 0 {
		return
	}
	if failed := w.err.Load(); failed != nil {
		err = *failed
	}
	w.done(err)
}

func newOwnRoutes(boot uint64, source *source, view *routing.View, seats func(share string) []byte) *ownRoutes {
	return &ownRoutes{boot: boot, source: source, view: view, seats: seats, byFilter: make(map[string]ownRoute), takers: map[string]uint32{}}
}

func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// has reports whether filter has subscribers.
func (o *ownRoutes) has(filter string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.byFilter[filter].count > 0
}

// hasTakers reports whether a Shared Subscription has members with QoS 1 or 2.
func (o *ownRoutes) hasTakers(share string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.takers[share] > 0
}

// countTaker counts a subscription that comes (delta is 1) or goes (-1). Called with mu held.
func (o *ownRoutes) countTaker(route topic.Route, delta int) {
	if route.QoS == 0 || !isShared(route.Filter) {
		return
	}
	if n := int(o.takers[route.Filter]) + delta; n > 0 {
		o.takers[route.Filter] = uint32(n)
	} else {
		delete(o.takers, route.Filter)
	}
}

// Add counts one more subscriber for each route. It calls done when all of these routes are
// visible on every node.
func (o *ownRoutes) Add(routes []topic.Route, done func(error)) {
	w := &routeWaiter{done: done}
	w.left.Store(1)
	o.mu.Lock()
	c := &routeChanges{owner: o, routes: routes, result: &changeResult{}}
	for _, route := range routes {
		r, known := o.byFilter[route.Filter]
		if !known {
			o.filterBytes += len(route.Filter)
		}
		r.count++
		o.countTaker(route, 1)
		if !known || route.QoS > r.qos || r.result.failed || isShared(route.Filter) { // the route counts members
			r.qos, r.result = max(route.QoS, r.qos), c.result
			c.add(route.Filter, r)
		}
		r.result.await(w)
		o.byFilter[route.Filter] = r
	}
	c.send()
	o.mu.Unlock()
	w.settle(nil)
}

// IsGapless reports whether each message that arrives for a filter from now on is followed by all later ones of its topic.
// That holds when the route is visible, and the retained messages that were matched before it, or before a fence ended, have
// arrived. Call Add first: it keeps the route, and replaces one whose QoS is too low.
func (o *ownRoutes) IsGapless(filter string) bool {
	o.mu.Lock()
	r, known := o.byFilter[filter]
	if !known || !r.result.settled || r.result.failed {
		o.mu.Unlock()
		return false
	}
	index := max(r.result.index, o.claimedAt)
	o.mu.Unlock()
	return o.view.Lease.HasSettled(index)
}

// noteClaim records that the process is back from a fence, during which its routes have brought nothing.
func (o *ownRoutes) noteClaim() {
	index := o.view.Index()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.claimedAt = index
}

// Remove undoes Add; the last subscriber removes a route. A route keeps its QoS while it has
// subscribers, because a QoS that is too high costs only some work.
func (o *ownRoutes) Remove(routes []topic.Route) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &routeChanges{owner: o, routes: routes, result: &changeResult{}}
	for _, route := range routes {
		r, known := o.byFilter[route.Filter]
		if !known {
			continue
		}
		r.count--
		o.countTaker(route, -1)
		if r.count == 0 || isShared(route.Filter) {
			r.result = c.result
			c.add(route.Filter, r)
		}
		if o.byFilter[route.Filter] = r; r.count == 0 {
			delete(o.byFilter, route.Filter)
			o.filterBytes -= len(route.Filter)
		}
	}
	c.send()
}

// setBehind updates the routes of the Shared Subscriptions whose number of members that are behind has
// changed. It keeps the map.
func (o *ownRoutes) setBehind(behind map[string]uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.behind
	o.behind = behind
	c := &routeChanges{owner: o, result: &changeResult{}}
	tell := func(share string) {
		if r, known := o.byFilter[share]; known {
			c.add(share, r)
		}
	}
	for share, count := range behind {
		if count != before[share] {
			tell(share)
		}
	}
	for share := range before {
		if behind[share] == 0 {
			tell(share)
		}
	}
	c.send()
}

// bytes is the approximate memory of the routes here, without the directory copy.
func (o *ownRoutes) bytes() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.byFilter)*ownRouteBytes + o.filterBytes
}

// add encodes the present state of a route. Called with ownRoutes.mu held.
func (c *routeChanges) add(filter string, r ownRoute) {
	n := len(c.commands)
	if n == 0 || c.commands[n-1].Several == routesPerCommand || len(c.commands[n-1].Data) >= batchBytes {
		room := 0
		for _, route := range c.routes[:min(len(c.routes), routesPerCommand)] {
			room += len(route.Filter) + routeChangeBytes
		}
		c.commands = append(c.commands, Command{Data: make([]byte, 0, min(room, 2*batchBytes))})
		n++
	}
	c.change.Filter, c.change.Present, c.change.Qos, c.change.Members = filter, r.count > 0, uint32(r.qos), 0
	c.change.Behind, c.change.Seats, c.change.AtMostOnce = 0, nil, 0
	if isShared(filter) {
		c.change.Members, c.change.Behind, c.change.Seats = r.count, min(c.owner.behind[filter], r.count), c.owner.seats(filter)
		c.change.AtMostOnce = r.count - min(r.count, c.owner.takers[filter])
	}
	to := &c.commands[n-1]
	to.Data = shoalpb.AppendRoute(to.Data, &c.change)
	to.Several++
}

// await makes w wait for the result, once. Called with ownRoutes.mu held.
func (r *changeResult) await(w *routeWaiter) {
	if n := len(r.waiting); !r.settled && (n == 0 || r.waiting[n-1] != w) {
		w.left.Add(1)
		r.waiting = append(r.waiting, w)
	}
}

// send queues the changes. Called with ownRoutes.mu held, so that the changes of one filter stay in order.
func (c *routeChanges) send() {
	if len(c.commands) == 0 {
		return
	}
	answer, haste := c.answer, Lazy
	if len(c.commands) > 1 { // so many changes are worth an entry of the directory
		haste = Now
	}
	c.routes = nil // the commands have them
	for i := range c.commands {
		c.commands[i].Done, c.commands[i].Haste = answer, haste
	}
	c.owner.source.backlog.enqueueControls(c.commands)
	if haste == Lazy {
		c.owner.source.backlog.join(&c.ticket, batching.Subscribe)
	}
}

// answer handles the answer to some of the changes. After the last one it waits until all are
// visible.
func (c *routeChanges) answer(k uint64, a *shoalpb.Answer, err error) {
	if err == nil {
		err = AnswerError(a)
	}
	if err != nil {
		c.err = err
	}
	c.last = k
	if c.answered++; c.answered < len(c.commands) {
		return
	}
	c.commands = nil
	if c.err != nil {
		c.settle(c.err)
		return
	}
	c.owner.view.Visible.Await(routing.Source{Boot: c.owner.boot}, c.last, c.settle)
}

// settle stores the result, and reports it to the waiting calls of Add.
func (c *routeChanges) settle(err error) {
	index := c.owner.view.Index()
	c.owner.mu.Lock()
	waiting := c.result.waiting
	*c.result = changeResult{settled: true, failed: err != nil, index: index}
	c.owner.mu.Unlock()
	for _, w := range waiting {
		w.settle(err)
	}
	c.owner.source.backlog.cycle.Leave(&c.ticket)
}
