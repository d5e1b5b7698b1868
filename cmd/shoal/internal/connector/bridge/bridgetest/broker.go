// Package bridgetest has a model of the other broker of one bridge, which fails as a test wishes.
package bridgetest

import (
	"context"
	"maps"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// window is how many messages the broker sends at once. As in Mosquitto, those of QoS 0 overtake the others.
const window = 20

// Faults say how a Broker differs from a good one. Their functions must not call the Broker.
type Faults struct {
	// IsDown closes all connections.
	IsDown bool
	// OmitsNext is the type of a packet that it leaves out once.
	OmitsNext packet.Type
	// ClosesAt ends the connection at a packet, and Ignores drops it. RefusesWith answers a message with a code.
	ClosesAt, Ignores func(packet.Packet) bool
	RefusesWith       packet.Code
	// FallsSilentAt makes it ignore a packet and all that follow on that connection.
	FallsSilentAt func(packet.Packet) bool
	// RefusedFilter gets a SUBACK with an error.
	RefusedFilter string
	// These refuse a CONNECT, and end the connection at a message that breaks them.
	OnlyClean, NoBridgeBit, NoV5, NoRetain, OnlyQoS0 bool
	// BytesPerSecond limits how fast it reads, unless it is 0.
	BytesPerSecond int
}

// IsPublish is for a broker that takes no message.
func IsPublish(p packet.Packet) bool {
	_, ok := p.(*packet.Publish)
	return ok
}

// Events tell a test about messages. They may be nil, and must not call the Broker.
type Events struct {
	// Received gets the messages of the bridge, those of QoS 2 once.
	Received func(*packet.Publish)
	// Repeated and Acknowledged get those for the bridge.
	Repeated, Acknowledged func(*packet.Publish)
}

// Broker has one session, whatever the Client Identifier. It is safe for concurrent use.
type Broker struct {
	events   Events
	listener net.Listener
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu       sync.Mutex
	faults   Faults
	connects int
	conn     *conn    // nil for none
	session  *session // nil for none
	retained map[string]packet.Publish
}

type conn struct {
	net.Conn
	hello  *packet.Connect
	output chan []byte

	isSilent bool
}

type session struct {
	subscriptions map[string]packet.Subscription
	received      map[uint16]bool
	queue         []*delivery
	lastID        uint16
}

type delivery struct {
	packet.Publish
	sentOn     *conn
	isReleased bool
}

// Start serves the connections of l until Close.
func Start(l net.Listener, f Faults, e Events) *Broker {
	ctx, stop := context.WithCancel(context.Background())
	b := &Broker{events: e, listener: l, stop: stop, faults: f, retained: map[string]packet.Publish{}}
	b.running.Go(func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			c := &conn{Conn: nc, output: make(chan []byte, 4096)}
			undo := context.AfterFunc(ctx, func() { c.Close() })
			b.running.Go(func() { b.read(c) })
			b.running.Go(func() {
				for data := range c.output {
					c.Write(data)
				}
				undo()
				c.Close()
			})
		}
	})
	return b
}

// Close ends all connections.
func (b *Broker) Close() {
	b.listener.Close()
	b.stop()
	b.running.Wait()
}

func (b *Broker) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// Set replaces the faults.
func (b *Broker) Set(f Faults) {
	b.locked(func() {
		if b.faults = f; f.IsDown {
			b.hangUp()
		}
	})
}

// Connects counts the CONNECT packets.
func (b *Broker) Connects() (n int) {
	b.locked(func() { n = b.connects })
	return n
}

// Queued counts the messages that the bridge has not finished.
func (b *Broker) Queued() (n int) {
	b.locked(func() {
		if b.session != nil {
			n = len(b.session.queue)
		}
	})
	return n
}

// Retained returns the payload of a topic's retained message.
func (b *Broker) Retained(name string) (payload string) {
	b.locked(func() { payload = string(b.retained[name].Payload) })
	return payload
}

// Publish publishes the message of another client.
func (b *Broker) Publish(p *packet.Publish) { b.locked(func() { b.route(*p, false) }) }

func (b *Broker) hangUp() {
	if b.conn != nil {
		b.conn.Close()
		b.detach()
	}
}

func (b *Broker) detach() {
	if b.conn.hello.CleanStart {
		b.session = nil
	}
	b.conn = nil
}

func (b *Broker) read(c *conn) {
	defer b.locked(func() {
		if close(c.output); b.conn == c {
			b.detach()
		}
	})
	var input []byte
	for buffer, goesOn, rate := make([]byte, 4096), true, 0; goesOn; {
		h, body, n, err := packet.Next(input, 0)
		if err == nil && n > 0 {
			input = input[n:]
			b.locked(func() { goesOn, rate = b.handle(c, h, body), b.faults.BytesPerSecond })
			continue
		}
		if err == nil {
			n, err = c.Read(buffer)
		}
		if input, goesOn = append(input, buffer[:n]...), err == nil; rate > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		}
	}
}

// handle returns false if the connection is to end.
func (b *Broker) handle(c *conn, h packet.Header, body []byte) bool {
	v, f := packet.V5, &b.faults
	if c.hello != nil {
		v = c.hello.Version
	}
	p, err := packet.Decode(h, body, v)
	if err != nil || f.IsDown || h.Type != packet.TypeConnect && b.conn != c || f.ClosesAt != nil && f.ClosesAt(p) {
		return false
	}
	if c.isSilent = c.isSilent || f.FallsSilentAt != nil && f.FallsSilentAt(p); c.isSilent || f.Ignores != nil && f.Ignores(p) {
		return true
	}
	switch p := p.(type) {
	case *packet.Connect:
		return b.connect(c, p)
	case *packet.Publish:
		if f.NoRetain && p.Retain || f.OnlyQoS0 && p.QoS > packet.QoS0 {
			return false
		}
		b.receive(p)
	case *packet.Ack:
		b.handleAck(p)
	case *packet.Subscribe:
		b.subscribe(p.PacketID, p.Subscriptions[0])
	case *packet.Unsubscribe:
		delete(b.session.subscriptions, p.Filters[0])
		b.send(&packet.Unsuback{PacketID: p.PacketID, Codes: []packet.Code{packet.CodeSuccess}})
	case *packet.Pingreq:
		b.send(&packet.Pingresp{})
	default:
		return false
	}
	return true
}

func (b *Broker) send(p packet.Packet) {
	data := p.Append(nil, b.conn.hello.Version)
	if packet.Type(data[0]>>4) == b.faults.OmitsNext {
		b.faults.OmitsNext = 0
		return
	}
	select {
	case b.conn.output <- data:
	default: // the bridge does not read
		b.conn.Close()
	}
}

func (b *Broker) connect(c *conn, p *packet.Connect) bool {
	b.connects++
	f, v := &b.faults, p.Version
	ack := &packet.Connack{RetainUnavailable: f.NoRetain, HasMaximumQoS: f.OnlyQoS0}
	switch c.hello = p; {
	case f.NoV5 && v == packet.V5, f.NoBridgeBit && p.Bridge:
		ack.Code, v = packet.CodeUnsupportedProtocolVersion, packet.V311
	case f.OnlyClean && (!p.CleanStart || p.SessionExpiry > 0):
		ack.Code = packet.CodeClientIdentifierNotValid
	case f.NoRetain && p.Will != nil && p.Will.Retain:
		ack.Code = packet.CodeRetainNotSupported
	case f.OnlyQoS0 && p.Will != nil && p.Will.QoS > packet.QoS0:
		if ack.Code = packet.CodeQoSNotSupported; v != packet.V5 {
			return false
		}
	}
	if ack.Code.Failed() {
		c.output <- ack.Append(nil, v)
		return false
	}
	b.hangUp()
	if ack.SessionPresent = b.session != nil && !p.CleanStart; !ack.SessionPresent {
		b.session = &session{subscriptions: map[string]packet.Subscription{}, received: map[uint16]bool{}}
	}
	b.conn = c
	b.send(ack)
	b.flush()
	return true
}

func notify(event func(*packet.Publish), p packet.Publish) {
	if event != nil {
		event(&p)
	}
}

func (b *Broker) receive(p *packet.Publish) {
	ack := &packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID}
	if p.QoS == packet.QoS2 {
		ack.Type = packet.TypePubrec
	}
	if p.QoS < packet.QoS2 || !b.session.received[p.PacketID] {
		if ack.Code = b.faults.RefusesWith; !ack.Code.Failed() {
			b.session.received[p.PacketID] = p.QoS == packet.QoS2
			notify(b.events.Received, *p)
			b.route(*p, true)
		}
	}
	if p.QoS > packet.QoS0 {
		b.send(ack)
	}
}

func (b *Broker) handleAck(a *packet.Ack) {
	s := b.session
	switch i := slices.IndexFunc(s.queue, func(d *delivery) bool { return d.PacketID == a.PacketID }); {
	case a.Type == packet.TypePubrel:
		delete(s.received, a.PacketID)
		b.send(&packet.Ack{Type: packet.TypePubcomp, PacketID: a.PacketID})
	case i < 0:
	case a.Type == packet.TypePubrec:
		s.queue[i].isReleased = true
		b.send(&packet.Ack{Type: packet.TypePubrel, PacketID: a.PacketID})
	default:
		notify(b.events.Acknowledged, s.queue[i].Publish)
		s.queue = slices.Delete(s.queue, i, i+1)
		b.flush()
	}
}

func (b *Broker) subscribe(id uint16, sub packet.Subscription) {
	if sub.Filter == b.faults.RefusedFilter {
		b.send(&packet.Suback{PacketID: id, Codes: []packet.Code{packet.CodeUnspecifiedError}})
		return
	}
	if b.conn.hello.Bridge {
		sub.NoLocal, sub.RetainAsPublished = true, true
	}
	if b.faults.OnlyQoS0 {
		sub.QoS = packet.QoS0
	}
	_, existed := b.session.subscriptions[sub.Filter]
	b.session.subscriptions[sub.Filter] = sub
	b.send(&packet.Suback{PacketID: id, Codes: []packet.Code{packet.Code(sub.QoS)}})
	for _, name := range slices.Sorted(maps.Keys(b.retained)) {
		if topic.MatchOne(sub.Filter, name) && (sub.RetainHandling == 0 || sub.RetainHandling == 1 && !existed) {
			b.deliver(b.retained[name], sub.QoS)
		}
	}
}

func (b *Broker) route(p packet.Publish, isFromBridge bool) {
	if p.Dup, p.PacketID = false, 0; p.Retain {
		b.retained[string(p.Topic)] = p
	}
	if b.session == nil {
		return
	}
	for _, sub := range b.session.subscriptions {
		if topic.MatchOne(sub.Filter, string(p.Topic)) && !(isFromBridge && sub.NoLocal) {
			p.Retain = p.Retain && sub.RetainAsPublished
			b.deliver(p, sub.QoS)
		}
	}
}

func (b *Broker) deliver(p packet.Publish, qos packet.QoS) {
	if p.QoS = min(p.QoS, qos); p.QoS > packet.QoS0 {
		s := b.session
		s.lastID = s.lastID%math.MaxUint16 + 1
		p.PacketID = s.lastID
		s.queue = append(s.queue, &delivery{Publish: p})
		b.flush()
	} else if b.conn != nil {
		b.send(&p)
	}
}

func (b *Broker) flush() {
	for _, d := range b.session.queue[:min(window, len(b.session.queue))] {
		switch {
		case b.conn == nil, d.sentOn == b.conn:
			continue
		case d.isReleased:
			b.send(&packet.Ack{Type: packet.TypePubrel, PacketID: d.PacketID})
		default:
			if d.Dup = d.sentOn != nil; d.Dup {
				notify(b.events.Repeated, d.Publish)
			}
			b.send(&d.Publish)
		}
		d.sentOn = b.conn
	}
}
