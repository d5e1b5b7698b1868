package outbound

import (
	"strings"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/lockorder"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/round"
	"github.com/shoalmq/shoal/cluster/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// ownRoutes are the routes of this process's transient subscribers: one for each Topic Filter,
// with the highest QoS that was requested.
type ownRoutes struct {
	boot    uint64
	source  *source // to the directory
	visible *routing.Visibility
	// seats returns the topic.Seats of a Shared Subscription.
	seats func(share string) []byte
	mu    lockorder.Mutex[ownRoutes]
	by    map[string]ownRoute
	text  int // bytes of the keys
	// behind has the number of members that are behind, by Shared Subscription.
	behind map[string]uint32
}

type ownRoute struct {
	count uint32
	qos   uint8 // requested from the directory
	fate  *fate // of the latest change
}

// fate is what becomes of changes that are sent together. Either all become visible, or all have
// failed. ownRoutes.mu guards it.
type fate struct {
	// Every node knows the routes if settled is true and failed is false.
	settled, failed bool
	waiting         []*routeWaiter
}

// routeChanges are changes of routes that are sent together.
type routeChanges struct {
	o        *ownRoutes
	routes   []topic.Route       // that may change
	change   shoalpb.RouteChange // for encoding one after the other
	commands []Command           // with up to routesTogether changes or about batchBytes each; nil after the last answer
	fate     *fate
	ticket   round.Ticket
	// answered counts the answers, last is the number of the latest, and err an error among
	// them. The source's goroutine owns them.
	answered int
	last     uint64
	err      error
}

// routeWaiter is a call of Add that waits for its routes.
type routeWaiter struct {
	left atomic.Int32 // fates, and one for Add itself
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

func newOwnRoutes(boot uint64, source *source, visible *routing.Visibility) *ownRoutes {
	return &ownRoutes{boot: boot, source: source, visible: visible, by: make(map[string]ownRoute)}
}

func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// has reports whether filter has subscribers.
func (o *ownRoutes) has(filter string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.by[filter].count > 0
}

// Add counts one more subscriber for each route. It calls done when all of these routes are
// visible on every node.
func (o *ownRoutes) Add(routes []topic.Route, done func(error)) {
	w := &routeWaiter{done: done}
	w.left.Store(1)
	o.mu.Lock()
	c := &routeChanges{o: o, routes: routes, fate: &fate{}}
	for _, route := range routes {
		r, known := o.by[route.Filter]
		if !known {
			o.text += len(route.Filter)
		}
		r.count++
		if !known || route.QoS > r.qos || r.fate.failed || isShared(route.Filter) { // the route counts members
			r.qos, r.fate = max(route.QoS, r.qos), c.fate
			c.add(route.Filter, r)
		}
		r.fate.await(w)
		o.by[route.Filter] = r
	}
	c.send()
	o.mu.Unlock()
	w.settle(nil)
}

// Remove undoes Add; the last subscriber removes a route. A route keeps its QoS while it has
// subscribers, because a QoS that is too high costs only some work.
func (o *ownRoutes) Remove(routes []topic.Route) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &routeChanges{o: o, routes: routes, fate: &fate{}}
	for _, route := range routes {
		r, known := o.by[route.Filter]
		if !known {
			continue
		}
		r.count--
		if r.count == 0 || isShared(route.Filter) {
			r.fate = c.fate
			c.add(route.Filter, r)
		}
		if o.by[route.Filter] = r; r.count == 0 {
			delete(o.by, route.Filter)
			o.text -= len(route.Filter)
		}
	}
	c.send()
}

// setBehind changes the routes of Shared Subscriptions in which another number of members is behind. It keeps the map.
func (o *ownRoutes) setBehind(behind map[string]uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.behind
	o.behind = behind
	c := &routeChanges{o: o, fate: &fate{}}
	tell := func(share string) {
		if r, known := o.by[share]; known {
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
	return len(o.by)*ownRouteBytes + o.text
}

// add adds the present state of a route. o.mu is held.
func (c *routeChanges) add(filter string, r ownRoute) {
	n := len(c.commands)
	if n == 0 || c.commands[n-1].Several == routesTogether || len(c.commands[n-1].Data) >= batchBytes {
		room := 0
		for _, route := range c.routes[:min(len(c.routes), routesTogether)] {
			room += len(route.Filter) + routeChangeBytes
		}
		c.commands = append(c.commands, Command{Data: make([]byte, 0, min(room, 2*batchBytes))})
		n++
	}
	c.change.Filter, c.change.Present, c.change.Qos, c.change.Members = filter, r.count > 0, uint32(r.qos), 0
	c.change.Behind, c.change.Seats = 0, nil
	if isShared(filter) {
		c.change.Members, c.change.Behind, c.change.Seats = r.count, min(c.o.behind[filter], r.count), c.o.seats(filter)
	}
	to := &c.commands[n-1]
	to.Data = shoalpb.AppendRoute(to.Data, &c.change)
	to.Several++
}

// await makes w wait for the changes, once. ownRoutes.mu is held.
func (f *fate) await(w *routeWaiter) {
	if n := len(f.waiting); !f.settled && (n == 0 || f.waiting[n-1] != w) {
		w.left.Add(1)
		f.waiting = append(f.waiting, w)
	}
}

// send queues the changes. o.mu is held, so that the changes of one filter stay in order.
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
	c.o.source.enqueueControls(c.commands)
	if haste == Lazy {
		c.o.source.join(&c.ticket, round.Subscribe, Joined)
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
	c.o.visible.Await(routing.Source{Boot: c.o.boot}, c.last, c.settle)
}

// settle tells those who wait for the changes.
func (c *routeChanges) settle(err error) {
	c.o.mu.Lock()
	waiting := c.fate.waiting
	*c.fate = fate{settled: true, failed: err != nil}
	c.o.mu.Unlock()
	for _, w := range waiting {
		w.settle(err)
	}
	c.o.source.cycle.Leave(&c.ticket)
}
