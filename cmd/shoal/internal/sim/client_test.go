package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/worldtest"
)

// role is what a client does.
type role struct {
	name    string
	version packet.Version
	clean   bool // has a transient session
	qos     packet.QoS

	filter  string  // subscribes to it
	overlap string  // subscribes to it first; the two subscriptions have the identifiers 2 and 1
	group   *reader // is a member of this Shared Subscription
	fickle  bool    // leaves its group now and then
	absent  bool    // stays away from its SUBACK until the load ends
	limited bool    // has a small queue

	topic   string // publishes to it
	retain  bool
	will    bool
	padding int           // the most bytes that it adds to a payload
	pace    time.Duration // the longest time between two publishes
	burst   int           // publishes so many messages at once now and then
}

// load is the clients of a run.
type load struct {
	w       *world
	clients []*client
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// ending: clients publish nothing new, and stay connected until they have everything.
	ending atomic.Bool
}

func (w *world) newLoad() *load {
	l := &load{w: w}
	l.ctx, l.cancel = context.WithCancel(w.running)
	return l
}

func (l *load) add(r *rand.Rand, role role) *client {
	c := &client{role: role, load: l, rand: fork(r), reader: role.group, received: map[uint16]bool{}}
	if c.group != nil {
		l.w.ledger.with(func() { c.group.clients = append(c.group.clients, c.name) })
	}
	l.clients = append(l.clients, c)
	l.running.Go(c.run)
	return c
}

// drain lets the clients finish what they have begun, and checks what they got.
func (l *load) drain() {
	l.ending.Store(true)
	l.w.note("the load ends")
	err := until(time.Minute, func() error {
		for _, c := range l.clients {
			if !c.isIdle.Load() {
				return errors.New(c.name + " is not connected, or waits for an answer")
			}
		}
		return l.w.ledger.allDelivered()
	})
	if l.w.ledger.check(); err != nil && !l.w.hasFailed() {
		l.w.violate(healing, "", "a minute after the end of the load, %v", err)
	}
}

func (l *load) stop() {
	l.cancel()
	l.running.Wait()
}

// client keeps its session as the standard asks. It connects to any node, and leaves at any moment.
// Its goroutine owns the fields that are not atomic.
type client struct {
	role
	*load
	rand   *rand.Rand
	isIdle atomic.Bool // it is connected, and waits for nothing

	hasSession bool
	reader     *reader
	second     *reader // for overlap
	subscribed bool
	asked      time.Time       // of the SUBSCRIBE or UNSUBSCRIBE that is not answered
	received   map[uint16]bool // QoS 2 messages before their PUBREL
	lastID     uint16
	flights    []*flight
}

// flight is a message whose exchange is not over.
type flight struct {
	m        *message
	p        packet.Publish
	sent     time.Time // its last packet
	released bool
}

func (c *client) run() {
	for wait := between(c.rand, 0, time.Second); worldtest.Pause(c.ctx, wait); {
		wait = between(c.rand, 20*time.Millisecond, 500*time.Millisecond)
		if c.absent && c.subscribed && !c.ending.Load() {
			continue
		}
		x, will := c.connect()
		if x == nil {
			continue
		}
		c.serve(x)
		c.isIdle.Store(false)
		c.leave(x, will)
		if c.filter != "" && !c.clean && oneIn(c.rand, 4) { // lets its queue grow
			for end := time.Now().Add(between(c.rand, 0, 20*time.Second)); time.Now().Before(end) && !c.ending.Load() && worldtest.Pause(c.ctx, time.Second); {
			}
		}
	}
}

func (c *client) connect() (x *conn, will *message) {
	w := c.w
	hello := &packet.Connect{Version: c.version, ClientID: c.name, CleanStart: c.clean, HasSessionExpiry: !c.clean, SessionExpiry: math.MaxUint32}
	if c.will && !c.ending.Load() {
		will = w.ledger.newMessage(message{topic: "t/will/" + c.name, qos: packet.QoS2, publisher: c.name, isWill: true})
		hello.Will = &packet.Will{Topic: will.topic, Payload: will.payload(0), QoS: will.qos}
	}
	port := uint16(mqttPort)
	if c.limited {
		port = limitedPort
	}
	if x = w.connect(c.ctx, pick(c.rand, w.processes()...), port, hello, pick(c.rand, time.Second, 5*time.Second, 20*time.Second)); x == nil {
		return nil, nil
	}
	if c.hasSession && !x.connack.SessionPresent {
		w.violate(sessionKept, c.name, "the session of %s is gone", c.name)
	}
	if c.hasSession = !c.clean; c.clean {
		c.subscribed, c.flights, c.reader = false, nil, c.group
		clear(c.received)
	}
	if c.filter != "" && c.reader == nil {
		c.reader = w.ledger.newReader(reader{name: c.name, clients: []string{c.name}, filter: c.filter, qos: c.qos, lossy: c.limited})
		if c.overlap != "" {
			c.second = w.ledger.newReader(reader{name: c.name + " (second)", clients: []string{c.name}, filter: c.overlap, qos: c.qos})
		}
	}
	return x, will
}

// leave ends a connection: with DISCONNECT, without, or not at all, so that the next one takes the session over.
func (c *client) leave(x *conn, will *message) {
	w, how := c.w, c.rand.IntN(3)
	if c.clean && c.reader != nil && c.group == nil {
		w.ledger.with(func() { c.reader.ended, cmp.Or(c.second, c.reader).ended = true, true })
	}
	if how == 0 && !x.ended {
		if will != nil {
			x.discardWill(will)
		}
		x.disconnect()
		return
	}
	if will != nil {
		w.ledger.with(func() { will.owed = time.Now() })
	}
	if how == 1 && !x.ended {
		w.add(c.name, "abandons its connection to %s", x.to)
		w.tasks.Go(func() { worldtest.Pause(c.ctx, 8*time.Second); x.Conn.Close() })
		return
	}
	x.Close()
}

// serve uses a connection until the client wants to leave, or it ends.
func (c *client) serve(x *conn) {
	c.resume(x)
	// A client that leaves after some packets does so in the middle of exchanges.
	leaves, packets := time.Now().Add(between(c.rand, 0, 40*time.Second)), pick(c.rand, 1+c.rand.IntN(60), math.MaxInt)
	for due := time.Now(); c.ctx.Err() == nil && !x.ended; {
		now, ending := time.Now(), c.ending.Load()
		if !ending && (packets <= 0 || now.After(leaves) || c.absent && c.subscribed) {
			return
		}
		if !now.Before(due) {
			due = now.Add(between(c.rand, time.Millisecond, max(c.pace, time.Second)))
			if c.topic != "" && !ending {
				c.publishSome(x)
			}
			if !c.isServed(x) {
				return
			}
		}
		c.isIdle.Store(ending && len(c.flights) == 0 && c.asked.IsZero())
		if p := x.next(due); p != nil {
			c.handle(x, p)
			packets--
		}
	}
}

// resume repeats what was not answered on the last connection.
func (c *client) resume(x *conn) {
	for _, f := range c.flights {
		mayBeRefused := c.version == packet.V5 && c.w.wasFullSince(f.sent.Add(-grace))
		if f.sent = time.Now(); f.released {
			x.send(&packet.Ack{Type: packet.TypePubrel, PacketID: f.p.PacketID})
			continue
		}
		c.w.ledger.with(func() { f.m.via, f.m.mayBeLate = nil, f.m.mayBeLate || mayBeRefused })
		again := f.p
		again.Dup = true
		x.send(&again)
	}
	c.asked = time.Time{}
	if c.fickle && oneIn(c.rand, 3) {
		c.asked = time.Now()
		x.send(&packet.Unsubscribe{PacketID: 1, Filters: []string{c.filter}})
	} else if c.filter != "" && (!c.subscribed || c.fickle) {
		c.subscribe(x)
	}
}

func (c *client) subscribe(x *conn) {
	c.asked = time.Now()
	p := &packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: c.filter, QoS: c.qos}}}
	if c.overlap != "" {
		if p.SubscriptionID = 1; c.second.since.IsZero() { // only this goroutine sets it
			p.PacketID, p.SubscriptionID, p.Subscriptions[0].Filter = 2, 2, c.overlap
		}
	}
	x.send(p)
}

// readerOf returns the subscription that a message is for.
func (c *client) readerOf(p *packet.Publish) *reader {
	switch {
	case c.overlap == "":
	case len(p.SubscriptionIDs) != 1:
		c.w.violate(protocol, c.name, "%s gets a message with the Subscription Identifiers %v", c.name, p.SubscriptionIDs)
	case p.SubscriptionIDs[0] == 2:
		return c.second
	}
	return c.reader
}

// isServed checks that the node answers in time.
func (c *client) isServed(x *conn) bool {
	asked, what := c.asked, "the answer for "+c.filter
	if len(c.flights) > 0 {
		asked, what = c.flights[0].sent, fmt.Sprint("the acknowledgement of ", c.flights[0].m)
	}
	if asked.IsZero() || !c.w.isOverdue(x.to, asked, 1) {
		return true
	}
	c.w.violate(readyIsAble, c.name, "%s is ready, but %s has waited for %s since %s", x.to, c.name, what, c.w.clock(asked))
	return false
}

func (c *client) publishSome(x *conn) {
	count, window := c.rand.IntN(4), 16
	if c.burst > 0 && oneIn(c.rand, 20) {
		count, window = c.burst, min(c.burst, int(cmp.Or(x.connack.ReceiveMaximum, math.MaxUint16)))
	}
	for ; count > 0 && len(c.flights) < window; count-- {
		m := c.w.ledger.newMessage(message{topic: c.topic, qos: c.qos, retain: c.retain, publisher: c.name, via: x})
		f := &flight{m: m, sent: time.Now(), p: packet.Publish{Topic: []byte(m.topic), QoS: m.qos, Retain: m.retain, Payload: m.payload(c.rand.IntN(c.padding + 1))}}
		if m.qos != packet.QoS0 {
			// Few identifiers, so that each is soon used again.
			for f.p.PacketID == 0 || c.flight(f.p.PacketID) >= 0 {
				c.lastID = c.lastID%uint16(window+20) + 1
				f.p.PacketID = c.lastID
			}
			c.flights = append(c.flights, f)
		}
		x.send(&f.p)
	}
}

func (c *client) flight(id uint16) int {
	return slices.IndexFunc(c.flights, func(f *flight) bool { return f.p.PacketID == id })
}

func (c *client) handle(x *conn, p packet.Packet) {
	x.answer(p)
	switch p := p.(type) {
	case *packet.Publish:
		if c.reader == nil {
			c.w.violate(protocol, c.name, "%s gets a message without a subscription", c.name)
		} else if p.QoS != packet.QoS2 || !c.received[p.PacketID] {
			c.w.ledger.received(c.readerOf(p), x, p)
		}
		if p.QoS == packet.QoS2 {
			c.received[p.PacketID] = true
		}
	case *packet.Ack:
		if p.Type == packet.TypePubrel {
			delete(c.received, p.PacketID)
		} else {
			c.acknowledged(x, p)
		}
	case *packet.Suback:
		if !x.succeeded(c.asked, "SUBSCRIBE", p.Codes[0]) {
			worldtest.Pause(c.ctx, time.Second)
			c.subscribe(x)
			return
		}
		if p.PacketID == 2 {
			c.w.ledger.with(func() { c.second.since = time.Now() })
			c.subscribe(x)
			return
		}
		c.subscribed, c.asked = true, time.Time{}
		c.w.ledger.with(func() {
			if c.reader.since.IsZero() && !c.fickle {
				c.reader.since = time.Now()
			}
		})
	case *packet.Unsuback:
		c.asked = time.Time{}
	}
}

func (c *client) acknowledged(x *conn, a *packet.Ack) {
	i := c.flight(a.PacketID)
	if i < 0 || c.flights[i].released != (a.Type == packet.TypePubcomp) {
		c.w.violate(protocol, c.name, "%s gets %v for the identifier %d, which it does not wait for", c.name, a.Type, a.PacketID)
		return
	}
	f := c.flights[i]
	if !f.released {
		ok := x.succeeded(f.sent, f.m, a.Code)
		c.w.ledger.with(func() {
			if f.m.refused = !ok; ok {
				f.m.owed = time.Now()
			}
		})
		if ok && a.Type == packet.TypePubrec {
			f.released, f.sent = true, time.Now()
			x.send(&packet.Ack{Type: packet.TypePubrel, PacketID: a.PacketID})
			return
		}
	}
	c.flights = slices.Delete(c.flights, i, i+1)
}

// addClients adds the publishers and subscribers of a seed. Subscribers of t/# get all but bursts.
func (l *load) addClients(r *rand.Rand) {
	// The names decide in which shards the sessions are.
	suffix, padding, pace := fmt.Sprint("-", r.IntN(1000)), pick(r, 0, 0, 200, 4000), pick(r, time.Second, 3*time.Second)
	add := func(name string, c role) {
		c.name, c.version, c.padding, c.pace = name+suffix, pick(r, packet.V311, packet.V5, packet.V5), padding, pace
		c.topic = strings.Replace(c.topic, "*", c.name, 1)
		l.add(r, c)
	}
	anyQoS := func() packet.QoS { return pick(r, packet.QoS0, packet.QoS1, packet.QoS2) }
	add("sub2", role{filter: "t/#", qos: 2})
	add("sub", role{filter: "t/#", qos: anyQoS()})
	add("absent", role{filter: "t/#", qos: pick(r, packet.QoS1, packet.QoS2), absent: true})
	add("transient", role{filter: "t/#", qos: anyQoS(), clean: true})
	add("limited", role{filter: limitedTopic, qos: 2, limited: true, absent: oneIn(r, 2)})
	if oneIn(r, 2) {
		const filter = "$share/g/t/plain/#"
		mixed := oneIn(r, 3)
		group := l.w.ledger.newReader(reader{name: "the shared group", filter: "t/plain/#", qos: 2, shared: true, lossy: mixed})
		add("member1", role{filter: filter, qos: 2, group: group})
		add("member2", role{filter: filter, qos: 2, group: group, clean: mixed})
		add("member3", role{filter: filter, qos: 2, group: group, fickle: true})
	}
	add("pub0", role{topic: "t/plain/*", qos: 0, clean: oneIn(r, 2)})
	add("pub1", role{topic: "t/plain/*", qos: 1, clean: oneIn(r, 3), will: oneIn(r, 2)})
	add("pub2", role{topic: limitedTopic, qos: 2, will: true})
	add("pub2clean", role{topic: "t/plain/*", qos: 2, clean: true, will: oneIn(r, 2)})
	add("kept1", role{topic: "t/kept/*", qos: 1, retain: true, clean: oneIn(r, 3)})
	add("kept2", role{topic: "t/kept/*", qos: 2, retain: true, will: oneIn(r, 2)})
	if oneIn(r, 5) {
		add("burst", role{topic: "burst", qos: 1, burst: 1000})
		add("fast", role{filter: "burst", qos: 1, clean: oneIn(r, 2)})
	}
}

// limitedTopic has only QoS 2 messages of a persistent session, so the number of their copies is known.
const limitedTopic = "t/plain/counted"
