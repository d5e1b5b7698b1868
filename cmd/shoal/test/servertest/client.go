package servertest

import (
	"cmp"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cluster/test/worldtest"
)

const (
	// abandonedFor is how long a client leaves a former connection open. A takeover is faster.
	abandonedFor = 8 * time.Second
	// subscribeID is above the Packet Identifiers of messages.
	subscribeID = math.MaxUint16
)

// Role is what a client does.
type Role struct {
	Name    string
	Version packet.Version
	Clean   bool // has a transient session
	QoS     packet.QoS
	Silence time.Duration // leaves a node that answers no ping for so long; 0 for never

	Filter         string  // subscribes to it
	Overlap        string  // subscribes to it too; the two subscriptions have the identifiers 1 and 2
	Group          *Reader // is a member of this Shared Subscription
	Fickle         bool    // leaves its group now and then
	Absent         bool    // stays away from its SUBACK until Load.Recall or the end of the load
	Limited        bool    // has a small queue, which may overflow
	ReceiveMaximum uint16
	After          time.Duration // it first connects after this time, or when the load ends
	// Receive, if not nil, gets the messages of Filter instead of the ledger. Such a client often subscribes again.
	Receive func(*Conn, *packet.Publish)

	Topic    string // publishes to it
	Retain   bool
	Will     bool
	MixesQoS bool          // publishes with QoS 1 and 2 in turn
	LowestID bool          // takes the lowest free Packet Identifier, as some libraries do
	Padding  int           // the most bytes that it adds to a payload
	Noise    bool          // these bytes do not compress
	Pace     time.Duration // the longest time between two publishes; a second by default
	Burst    int           // publishes so many messages at once now and then
	// Window makes a publisher steady: it sends one message with all its Padding in each Pace, which may be 0,
	// while fewer than so many are in flight.
	Window int
}

// Client keeps its session as the standard asks. It connects again and again, and leaves at any moment.
// Its goroutine owns the fields that are not atomic.
type Client struct {
	Role
	load *Load
	rand *rand.Rand

	isIdle             atomic.Bool // it is connected, and waits for nothing
	isSubscribed       atomic.Bool
	mustMove, mustPing atomic.Bool // the load sets them, and the client clears them when it is done

	session   *session  // nil before the first CONNACK
	readers   []*Reader // for Filter and Overlap
	subacks   int       // how many of these it has subscribed
	asked     time.Time // of the SUBSCRIBE or UNSUBSCRIBE that is not answered
	pings     int       // that are not answered
	due       time.Time // of its next message
	published int
}

// Reader returns what the client has got for its Filter, or nil. The load must have stopped.
func (c *Client) Reader() *Reader {
	if len(c.readers) == 0 {
		return nil
	}
	return c.readers[0]
}

func (c *Client) oneIn(n int) bool { return c.rand.IntN(n) == 0 }

func (c *Client) upTo(most time.Duration) time.Duration {
	return time.Duration(c.rand.Int64N(int64(most) + 1))
}

func (c *Client) run() {
	l := c.load
	returns := time.Now().Add(c.After)
	for worldtest.Pause(l.ctx, 20*time.Millisecond+c.upTo(l.config.Backoff)) {
		if !l.IsEnding() && (c.staysAway() || time.Now().Before(returns)) {
			continue
		}
		c.mustMove.Store(false)
		x, will := c.connect()
		if x == nil {
			continue
		}
		c.resume(x)
		c.serve(x)
		c.isIdle.Store(false)
		c.leave(x, will)
		if c.Filter != "" && !c.Clean && c.oneIn(4) {
			returns = time.Now().Add(c.upTo(l.config.Away))
		}
	}
}

func (c *Client) staysAway() bool {
	return c.Absent && c.isSubscribed.Load() && !c.load.isRecalled.Load()
}

func (c *Client) connect() (x *Conn, will *Message) {
	l := c.load
	hello := &packet.Connect{
		Version: c.Version, ClientID: c.Name, CleanStart: c.Clean, HasSessionExpiry: !c.Clean, SessionExpiry: math.MaxUint32,
		ReceiveMaximum: c.ReceiveMaximum, RequestProblemInfo: true,
	}
	if c.Will && !l.IsEnding() {
		will = l.ledger.NewMessage(Source{Topic: "t/will/" + c.Name, QoS: packet.QoS2, Publisher: c.Name, IsWill: true})
		hello.Will = &packet.Will{Topic: will.Topic, Payload: will.Payload(), QoS: will.QoS}
	}
	return l.config.Connect(l.ctx, c.rand, c.Role, hello), will
}

// resume goes on with the session on a new connection, or begins one.
func (c *Client) resume(x *Conn) {
	x.history.Count("connections")
	if c.session == nil || c.Clean {
		c.beginSession()
	} else if !x.Connack.SessionPresent {
		x.history.Violate(SessionKept, c.Name, "the session of %s is gone", c.Name)
	}
	c.session.resume(x)
	if c.pings = 0; c.Fickle {
		if c.subacks = 0; c.oneIn(3) {
			c.asked = time.Now()
			x.queue(&packet.Unsubscribe{PacketID: subscribeID, Filters: []string{c.Filter}})
			return
		}
	}
	if c.Receive != nil && c.oneIn(2) {
		c.subacks = 0
	}
	c.subscribe(x)
}

func (c *Client) beginSession() {
	l := c.load.ledger
	c.session, c.readers, c.subacks, c.due = newSession(l), nil, 0, time.Now()
	if c.Group != nil {
		c.readers = append(c.readers, c.Group)
	} else if c.Filter != "" && c.Receive == nil {
		c.readers = append(c.readers, l.NewReader(Reader{Name: c.Name, Filter: c.Filter, QoS: c.QoS, Lossy: c.Limited, isClean: c.Clean}))
	}
	if c.Overlap != "" {
		c.readers = append(c.readers, l.NewReader(Reader{Name: c.Name + " (second)", Filter: c.Overlap, QoS: c.QoS, members: []string{c.Name}}))
	}
}

func (c *Client) subscriptions() int {
	if c.Receive != nil {
		return 1
	}
	return len(c.readers)
}

// subscribe asks for the next subscription that the client lacks.
func (c *Client) subscribe(x *Conn) {
	c.asked = time.Time{}
	if c.isSubscribed.Store(c.subacks == c.subscriptions()); c.isSubscribed.Load() {
		return
	}
	filter := []string{c.Filter, c.Overlap}[c.subacks]
	p := &packet.Subscribe{PacketID: subscribeID, Subscriptions: []packet.Subscription{{Filter: filter, QoS: c.QoS}}}
	if c.Overlap != "" {
		p.SubscriptionID = uint32(c.subacks + 1)
	}
	c.asked = time.Now()
	x.queue(p)
}

// leave ends a connection: with DISCONNECT, without, or not at all, so that the next one takes the session over.
func (c *Client) leave(x *Conn, will *Message) {
	l, how := c.load, c.rand.IntN(3)
	for _, r := range c.readers {
		r.locked(func() { r.hasEnded = c.Clean && r != c.Group })
	}
	if how == 0 && !x.Ended {
		if x.Disconnect(); will != nil {
			x.judge.Left(will)
		}
		return
	}
	if will != nil {
		l.ledger.Owe(will)
	}
	if len(x.out) > 0 && c.oneIn(2) {
		x.history.Record(c.Name, "does not send its last %d bytes", len(x.out))
	} else {
		x.flush()
	}
	if how == 1 && !x.Ended {
		if x.Abandoned = time.Now(); x.Watcher != nil {
			x.Watcher.Ended()
		}
		x.history.Record(c.Name, "abandons its connection to %s", x.node)
		l.running.Go(func() {
			worldtest.Pause(l.ctx, abandonedFor)
			x.Socket.Close()
		})
		return
	}
	x.Close()
}

// serve uses a connection until the client wants to leave, or it ends.
func (c *Client) serve(x *Conn) {
	l, heard := c.load, time.Now()
	leaves, packets := heard.Add(c.upTo(l.config.Stay)), math.MaxInt
	if c.oneIn(2) { // it leaves in the middle of exchanges
		packets = 1 + c.rand.IntN(60)
	}
	for nextCheck := heard; l.ctx.Err() == nil && !x.Ended && !c.mustMove.Load(); {
		now, isEnding := time.Now(), l.IsEnding()
		if !isEnding && (l.config.Stay > 0 && (packets <= 0 || now.After(leaves)) || c.staysAway()) {
			return
		}
		if !now.Before(nextCheck) {
			if nextCheck = now.Add(tick); !c.isServed(x, now.Sub(heard)) {
				return
			}
		}
		wakes := nextCheck
		if c.Topic != "" && !isEnding {
			if c.publishDue(x, now); c.due.After(now) && c.due.Before(wakes) {
				wakes = c.due
			}
		}
		if c.mustPing.Load() {
			c.isIdle.Store(false)
			c.mustPing.Store(false)
			c.ping(x)
		}
		c.isIdle.Store(isEnding && len(c.session.taken)+len(c.session.received)+c.pings == 0 && c.asked.IsZero())
		if p := x.Next(wakes); p != nil {
			c.handle(x, p)
			heard = time.Now()
			packets--
		}
	}
}

// isServed reports whether the node answers in time.
func (c *Client) isServed(x *Conn, silence time.Duration) bool {
	if c.Silence > 0 && c.pings > 0 && silence > c.Silence {
		x.history.Count("silent connections")
		return false
	}
	if c.Silence > 0 && c.pings == 0 && silence > c.Silence/3 {
		c.ping(x)
	}
	return !c.session.isOverdue(x) && (c.asked.IsZero() || !x.isOverdue(ReadyIsAble, c.asked, "the answer for "+c.Filter))
}

func (c *Client) ping(x *Conn) {
	c.pings++
	x.queue(&packet.Pingreq{})
}

// publishDue sends the messages whose time has come.
func (c *Client) publishDue(x *Conn, now time.Time) {
	if c.Window > 0 {
		for !c.due.After(now) && !c.load.isAhead() && c.publish(x, c.Window, c.Padding) {
			c.due = c.due.Add(c.Pace)
		}
	} else if !c.due.After(now) {
		c.due = now.Add(time.Millisecond + c.upTo(cmp.Or(c.Pace, time.Second)))
		count, window := c.rand.IntN(4), 16
		if c.Burst > 0 && c.oneIn(20) {
			count, window = c.Burst, c.Burst
		}
		for count > 0 && c.publish(x, window, c.rand.IntN(c.Padding+1)) {
			count--
		}
	}
}

// publish sends a new message, unless the window is full.
func (c *Client) publish(x *Conn, window, padding int) bool {
	if len(c.session.taken) >= min(window, int(cmp.Or(x.Connack.ReceiveMaximum, math.MaxUint16))) {
		return false
	}
	s := Source{Publisher: c.Name, Topic: c.Topic, QoS: c.QoS, Retain: c.Retain, isNoise: c.Noise}
	if c.published++; c.MixesQoS {
		s.QoS = packet.QoS(1 + c.published%2)
	}
	if c.LowestID {
		c.session.lastID = 0
	}
	c.session.publish(x, c.load.ledger.newMessage(s, padding, x), uint16(window+20)) // each identifier is soon used again
	return true
}

func (c *Client) handle(x *Conn, p packet.Packet) {
	x.queueAnswer(p)
	switch p := p.(type) {
	case *packet.Publish:
		c.handlePublish(x, p)
	case *packet.Ack:
		c.session.handleAck(x, p)
	case *packet.Suback:
		c.handleSuback(x, p)
	case *packet.Unsuback:
		if c.asked = (time.Time{}); !c.Fickle {
			x.violate("gets UNSUBACK")
		}
	case *packet.Pingresp:
		c.pings--
	case *packet.Disconnect:
		if !isUnavailable(p.Code) && p.Code != packet.CodeSessionTakenOver && p.Code != packet.CodeAdministrativeAction {
			x.violate("gets %s", Show(p))
		}
	default:
		x.violate("gets %s", Show(p))
	}
}

func (c *Client) handlePublish(x *Conn, p *packet.Publish) {
	switch ids := p.SubscriptionIDs; {
	case c.subscriptions() == 0:
		x.violate("gets %s without a subscription", Show(p))
	case !c.session.isNew(x, p):
	case c.Receive != nil:
		c.Receive(x, p)
	case c.Overlap == "" && len(ids) == 0:
		c.readers[0].Received(x, p)
	case c.Overlap != "" && len(ids) == 1 && ids[0] <= 2:
		c.readers[ids[0]-1].Received(x, p)
	default:
		x.violate("gets %s with the Subscription Identifiers %v", Show(p), ids)
	}
	if open := len(c.session.received); c.Version == packet.V5 && c.ReceiveMaximum > 0 && open > int(c.ReceiveMaximum) {
		x.violate("has %d messages in flight, but a Receive Maximum of %d", open, c.ReceiveMaximum)
	}
}

func (c *Client) handleSuback(x *Conn, p *packet.Suback) {
	switch {
	case c.asked.IsZero() || p.PacketID != subscribeID || len(p.Codes) != 1:
		x.violate("gets a SUBACK that it does not wait for: %+v", p)
	case !x.Succeeded(c.asked, "SUBSCRIBE", p.Codes[0]) && x.judge.MayLackSpace(c.asked):
		worldtest.Pause(c.load.ctx, time.Second)
		c.subscribe(x)
	case p.Codes[0] != packet.Code(c.QoS):
		x.violate("gets SUBACK with %v for QoS %d", p.Codes[0], c.QoS)
	default:
		if !c.Fickle && c.Receive == nil { // a fickle client's group may be without members later
			c.readers[c.subacks].Subscribed()
		}
		c.subacks++
		c.subscribe(x)
	}
}
