// Package brokertest has a fake cluster in memory, so that tests of package broker need no raft, disk or second node.
// Cluster implements broker.Cluster and session.Link with maps and one lock. Tests can make calls fail or answer late.
//
// It calls done functions and Sinks without holding its lock. It does not publish Wills or
// let sessions expire: it only records the calls.
package brokertest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Op is a call with a done function, which tests can delay or make fail.
type Op string

// The calls of broker.Cluster and session.Link that have a done function.
const (
	Open        Op = "Open"
	AddRoute    Op = "AddRoute"
	Publish     Op = "Publish"
	Received    Op = "Received"
	Released    Op = "Released"
	Subscribe   Op = "Subscribe"
	Unsubscribe Op = "Unsubscribe"
	Release     Op = "Release"
	Retained    Op = "Retained"
	AnyRetained Op = "AnyRetained"
	Retain      Op = "Retain"
)

// Cluster is a broker.Cluster with one node and no disk.
type Cluster struct {
	local broker.Local

	mu           sync.Mutex
	ready        error
	fails        map[Op]error
	held         map[Op][]func()
	owners       map[string]*link
	sessions     map[string]*durable
	routes       map[topic.Route]int
	shared       map[topic.Route]bool // the routes that belong to Shared Subscriptions
	links        int
	requests     []session.OpenRequest
	closes       []session.CloseRequest
	wills        []*shoalpb.Will
	messages     []*shoalpb.Message
	retained     map[string]*shoalpb.Message
	names        []string // sorted topics of retained; nil after a change
	reads        int
	expired      []uint64
	redispatched []Redispatched
	refused      []Redispatched
	passedOn     []session.Delivery
}

// Redispatched is one call of Redispatch.
type Redispatched struct {
	Share   string
	Message *shoalpb.Message
}

var _ broker.Cluster = (*Cluster)(nil)

// New returns a Cluster that delivers to local.
func New(local broker.Local) *Cluster {
	return &Cluster{
		local:    local,
		fails:    make(map[Op]error),
		held:     make(map[Op][]func()),
		owners:   make(map[string]*link),
		sessions: make(map[string]*durable),
		routes:   make(map[topic.Route]int),
		shared:   make(map[topic.Route]bool),
		retained: make(map[string]*shoalpb.Message),
	}
}

// SetReady sets the result of Ready.
func (c *Cluster) SetReady(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ready = err
}

// Fail makes an Op fail without any effect. Call it with nil to end that.
func (c *Cluster) Fail(op Op, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fails[op] = err
}

// Hold delays the done functions of an Op from now on.
func (c *Cluster) Hold(op Op) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held[op] = make([]func(), 0, 1)
}

// Held returns how many done functions are delayed.
func (c *Cluster) Held(op Op) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.held[op])
}

// ReleaseOne calls the n-th delayed done function. The others stay delayed.
func (c *Cluster) ReleaseOne(op Op, n int) {
	c.mu.Lock()
	done := c.held[op][n]
	c.held[op] = append(c.held[op][:n], c.held[op][n+1:]...)
	c.mu.Unlock()
	done()
}

// ReleaseAll calls all delayed done functions, and ends the effect of Hold.
func (c *Cluster) ReleaseAll(op Op) {
	c.mu.Lock()
	held := c.held[op]
	delete(c.held, op)
	c.mu.Unlock()
	for _, done := range held {
		done()
	}
}

// Routes returns how many routes of AddRoutes were not undone by RemoveRoutes.
func (c *Cluster) Routes() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, count := range c.routes {
		n += count
	}
	return n
}

// BadRoutes returns how many routes of RemoveRoutes had not been added.
func (c *Cluster) BadRoutes() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, count := range c.routes {
		n -= min(count, 0)
	}
	return n
}

// Links returns how many Links are open.
func (c *Cluster) Links() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links
}

// Requests returns the requests of all Opens.
func (c *Cluster) Requests() []session.OpenRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]session.OpenRequest(nil), c.requests...)
}

// Closes returns the CloseRequests of all Links that were closed.
func (c *Cluster) Closes() []session.CloseRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]session.CloseRequest(nil), c.closes...)
}

// Wills returns the Wills of all Opens that had one.
func (c *Cluster) Wills() []*shoalpb.Will {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]*shoalpb.Will(nil), c.wills...)
}

// Messages returns the messages of QoS 1 and 2 that were routed.
func (c *Cluster) Messages() []*shoalpb.Message {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]*shoalpb.Message(nil), c.messages...)
}

// Supersede tells the connection of a client that another connection takes over its session.
func (c *Cluster) Supersede(client string) {
	c.mu.Lock()
	l := c.owners[client]
	c.mu.Unlock()
	l.sink.Superseded()
}

// Subscriptions returns the number of subscriptions of a durable session.
func (c *Cluster) Subscriptions(client string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.sessions[client].subs)
}

// Lose tells every open connection that the node has lost its lease.
func (c *Cluster) Lose(err error) {
	c.mu.Lock()
	var sinks []session.Sink
	for _, l := range c.owners {
		sinks = append(sinks, l.sink)
	}
	c.mu.Unlock()
	for _, s := range sinks {
		s.Lost(err)
	}
}

// Ready is part of broker.Cluster.
func (c *Cluster) Ready() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ready
}

// Serves is part of broker.Cluster. This one never pauses.
func (c *Cluster) Serves() bool { return true }

// IsAway is part of broker.Cluster: it is true while Open fails with session.ErrUnavailable.
func (c *Cluster) IsAway(string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Is(c.fails[Open], session.ErrUnavailable)
}

// begin returns the error with which an Op must fail. mu is held.
func (c *Cluster) begin(op Op) error { return c.fails[op] }

// finish calls done now, or later if the Op is delayed. The caller holds mu, and finish
// releases it.
func (c *Cluster) finish(op Op, done func()) {
	if held, hold := c.held[op]; hold {
		c.held[op] = append(held, done)
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	done()
}

// Open is part of broker.Cluster.
func (c *Cluster) Open(r session.OpenRequest, sink session.Sink, done func(session.Link, session.Opened, error)) {
	c.mu.Lock()
	c.requests = append(c.requests, r)
	if err := c.begin(Open); err != nil {
		c.finish(Open, func() { done(nil, session.Opened{}, err) })
		return
	}
	former := c.owners[r.Client]
	l := &link{cluster: c, client: r.Client, sink: sink, window: int(r.Window)}
	c.owners[r.Client] = l
	c.links++
	opened := c.open(r, l)
	if r.Will != nil {
		c.wills = append(c.wills, r.Will)
	}
	c.finish(Open, func() {
		if former != nil {
			former.sink.Superseded()
		}
		done(l, opened, nil)
	})
}

// open finds or creates the session. mu is held.
func (c *Cluster) open(r session.OpenRequest, l *link) session.Opened {
	d := c.sessions[r.Client]
	if r.CleanStart && d != nil {
		delete(c.sessions, r.Client)
		d = nil
	}
	present := d != nil
	if !present {
		if r.ExpirySeconds == 0 {
			return session.Opened{}
		}
		d = newDurable(r.Client)
		c.sessions[r.Client] = d
	}
	d.expires = r.ExpirySeconds != 0
	d.owner, d.fetching, d.next, d.reports = l, false, 0, nil
	d.queue = slices.DeleteFunc(d.queue, func(e session.Delivery) bool { return e.QoS == 0 && e.Seq <= d.sentHi })
	d.opened = d.sentHi
	l.durable = d
	return session.Opened{Present: present, Durable: true, SentHi: d.sentHi, RestoredSeq: d.restored}
}

// StoredSubscriptions is part of broker.Cluster.
func (c *Cluster) StoredSubscriptions(_ context.Context, client string) ([]*shoalpb.Subscription, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.sessions[client]; d != nil {
		return slices.Collect(maps.Values(d.subs)), nil
	}
	return nil, nil
}

// SetRestored sets Opened.RestoredSeq for the next connections of a durable session.
func (c *Cluster) SetRestored(client string, seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sessions[client].restored = seq
}

// AddRoutes is part of broker.Cluster. Each route can be delayed alone.
func (c *Cluster) AddRoutes(routes []topic.Route, done func(error)) {
	var left atomic.Int32
	left.Store(int32(len(routes)))
	for _, r := range routes {
		c.mu.Lock()
		err := c.begin(AddRoute)
		c.routes[r]++
		if _, _, shared, _ := topic.ParseShare(r.Filter); shared {
			c.shared[r] = true
		}
		c.finish(AddRoute, func() {
			if left.Add(-1) == 0 {
				done(err)
			}
		})
	}
}

// IsRouteGapless is part of broker.Cluster. Each new subscription has to wait for AddRoutes.
func (c *Cluster) IsRouteGapless(string) bool { return false }

// FindHistory is part of broker.Cluster. There are no histories.
func (c *Cluster) FindHistory(context.Context, string) (*shoalpb.HistoryInfo, error) { return nil, nil }

// FollowHistory is part of broker.Cluster. No page ever comes.
func (c *Cluster) FollowHistory(ctx context.Context, _ string, _ *shoalpb.Subscription, _, _ int) (*shoalpb.HistoryReply, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// DropCaches is part of broker.Cluster. There are no caches.
func (c *Cluster) DropCaches() {}

// Rest is part of broker.Cluster.
func (c *Cluster) Rest() {}

// Scarce is part of broker.Cluster. It does nothing.
func (c *Cluster) Scarce(bool) {}

// Memory is part of broker.Cluster. It reports nothing.
func (c *Cluster) Memory(func(kind string, bytes int)) {}

// RemoveRoutes is part of broker.Cluster.
func (c *Cluster) RemoveRoutes(routes []topic.Route) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range routes {
		if c.routes[r]--; c.routes[r] == 0 {
			delete(c.routes, r) // otherwise the map would keep the filter
			delete(c.shared, r)
		}
	}
}

// picks returns the matching Shared Subscriptions with transient members.
func (c *Cluster) picks(name string) (picks []*shoalpb.Pick) {
	c.mu.Lock()
	defer c.mu.Unlock()
	shares := map[string]bool{}
	for r := range c.shared {
		if _, filter, _, _ := topic.ParseShare(r.Filter); c.routes[r] > 0 && topic.MatchOne(filter, name) && !shares[r.Filter] {
			shares[r.Filter] = true
			picks = append(picks, &shoalpb.Pick{Share: r.Filter})
		}
	}
	return picks
}

// deliver hands a message to the transient sessions.
func (c *Cluster) deliver(m *shoalpb.Message) {
	for _, p := range c.local.Deliver(m, c.picks(m.Topic)) {
		c.mu.Lock()
		c.refused = append(c.refused, Redispatched{p.Share, m})
		c.mu.Unlock()
	}
}

// PublishQoS0 is part of broker.Cluster. Nothing is ever congested.
func (c *Cluster) PublishQoS0(m *shoalpb.Message) (congested bool) {
	c.deliver(m)
	c.mu.Lock()
	if len(c.sessions) == 0 {
		c.mu.Unlock()
		return false
	}
	// The message is valid only during this call.
	own := &shoalpb.Message{
		Topic: m.Topic, Payload: append([]byte(nil), m.Payload...), Properties: append([]byte(nil), m.Properties...),
		Retain: m.Retain, ExpiryMs: m.ExpiryMs, Publisher: m.Publisher,
	}
	touched := c.enqueue(own)
	c.mu.Unlock()
	c.pump(touched)
	return false
}

// Slow is part of broker.Cluster. There are no other nodes to tell.
func (c *Cluster) Slow(*shoalpb.Slowdown) {}

// Forget clears the result of Messages.
func (c *Cluster) Forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages = nil
}

// route delivers a message of QoS 1 or 2 to all matching sessions.
func (c *Cluster) route(m *shoalpb.Message) {
	c.mu.Lock()
	c.messages = append(c.messages, m)
	if m.Retain {
		c.retain(m)
	}
	touched := c.enqueue(m)
	c.mu.Unlock()
	c.deliver(m)
	c.pump(touched)
}

// retain sets or clears the retained message of a topic. mu is held.
func (c *Cluster) retain(m *shoalpb.Message) {
	if len(m.Payload) == 0 {
		delete(c.retained, m.Topic)
	} else {
		c.retained[m.Topic] = m
	}
	c.names = nil
}

// SetRetained sets the retained messages of their topics, as if they came from another node.
func (c *Cluster) SetRetained(list ...*shoalpb.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range list {
		c.retain(m)
	}
}

// topics returns the topics with retained messages that come after the given one. mu is held.
func (c *Cluster) topics(after string) []string {
	if c.names == nil {
		c.names = slices.SortedFunc(maps.Keys(c.retained), topic.CompareNames)
	}
	i, found := slices.BinarySearchFunc(c.names, after, topic.CompareNames)
	if found {
		i++
	}
	return c.names[i:]
}

// Expired returns the arguments of all calls of Link.Expired.
func (c *Cluster) Expired() []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.expired)
}

// Queued returns the number of sent and unsent entries in a durable session's queue.
func (c *Cluster) Queued(client string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.sessions[client]; d != nil {
		return len(d.queue)
	}
	return 0
}

// RetainedMessage returns the retained message of a topic, nil if there is none.
func (c *Cluster) RetainedMessage(name string) *shoalpb.Message {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.retained[name]
}

// Retained is part of broker.Cluster. Its pages have up to retainedPage messages.
func (c *Cluster) Retained(filter string, from session.RetainedCursor, done func([]*shoalpb.Message, session.RetainedCursor, error)) {
	c.mu.Lock()
	err := c.begin(Retained)
	page := session.RetainedPage{Next: from}
	if c.reads++; err == nil {
		page = c.page(filter, from.After)
	}
	c.finish(Retained, func() { done(page.Messages, page.Next, err) })
}

// FirstRetained is part of broker.Cluster. It reads the first pages of several filters, until they have firstPages messages. Its Op is Retained.
func (c *Cluster) FirstRetained(filters []string, done func([]session.RetainedPage, error)) {
	c.mu.Lock()
	err := c.begin(Retained)
	c.reads++
	var pages []session.RetainedPage
	for i, count := 0, 0; err == nil && i < len(filters) && count < firstPages; i++ {
		pages = append(pages, c.page(filters[i], ""))
		count += len(pages[i].Messages)
	}
	c.finish(Retained, func() { done(pages, err) })
}

// Reads returns the number of calls of Retained and FirstRetained.
func (c *Cluster) Reads() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reads
}

// page returns the page of a filter that follows a topic. mu is held.
func (c *Cluster) page(filter, after string) (page session.RetainedPage) {
	for _, name := range c.topics(after) {
		if !topic.MatchOne(filter, name) {
			continue
		}
		if len(page.Messages) == retainedPage {
			return page
		}
		page.Messages, page.Next.After = append(page.Messages, c.retained[name]), name
	}
	page.Next.Done = true
	return page
}

const retainedPage, firstPages = 100, 400

// AnyRetained is part of broker.Cluster.
func (c *Cluster) AnyRetained(filters []string, done func([]bool, error)) {
	c.mu.Lock()
	err := c.begin(AnyRetained)
	some := make([]bool, len(filters))
	for i, filter := range filters {
		some[i] = slices.ContainsFunc(c.topics(""), func(name string) bool { return topic.MatchOne(filter, name) })
	}
	c.finish(AnyRetained, func() { done(some, err) })
}

// Redispatch is part of broker.Cluster.
func (c *Cluster) Redispatch(share string, m *shoalpb.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.redispatched = append(c.redispatched, Redispatched{share, m})
}

// RedispatchStored is part of broker.Cluster. It is recorded as a call of Redispatch.
func (c *Cluster) RedispatchStored(p *shoalpb.Pick, m *shoalpb.Message, _ bool) {
	c.Redispatch(p.Share, m)
}

// HasOtherTaker is part of broker.Cluster. There is always one, because Redispatch takes every message.
func (c *Cluster) HasOtherTaker(_, _ string) bool { return true }

// HasRoomElsewhere is part of broker.Cluster. The members of this node have to keep their messages.
func (c *Cluster) HasRoomElsewhere(string) bool { return false }

// MemberCrowded is part of broker.Cluster. No member is ever relieved.
func (c *Cluster) MemberCrowded() {}

// Refused returns the messages that no member of a Shared Subscription was allowed to
// receive. The contents of QoS 0 messages are no longer valid.
func (c *Cluster) Refused() []Redispatched {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.refused)
}

// PassedOn returns the arguments of all calls of Link.PassOn.
func (c *Cluster) PassedOn() []session.Delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.passedOn)
}

// Redispatched returns the calls of Redispatch.
func (c *Cluster) Redispatched() []Redispatched {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.redispatched)
}
