package servertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

const (
	// tick is how often a client that waits looks at its context and asks its judge.
	tick = 500 * time.Millisecond
	// writeTimeout is when a client leaves a node that reads nothing.
	writeTimeout = 20 * time.Second
	readBytes    = 4 << 10
)

// A Judge knows the faults of the node at the other end of one connection, and so what that node has to do.
// It reports violations to the history.
type Judge interface {
	// Acknowledged and Refused judge the answer to a request that was sent at asked.
	Acknowledged(asked time.Time, what any)
	Refused(asked time.Time, what any, code packet.Code)
	// Lost is called when the node has ended the connection, and Kept when a wait for a packet is over and it has not.
	Lost()
	Kept()
	// Left is called when a Client with a Will has sent DISCONNECT.
	Left(will *Message)
	// IsOverdue reports whether the node breaks a promise if it has not answered a request yet.
	IsOverdue(promise string, asked time.Time) bool
	// MayLackSpace reports whether the node may refuse a request for a full disk.
	MayLackSpace(asked time.Time) bool
}

// Untimed is the Judge for a node that may be away or slow at any time, but whose disks have room.
type Untimed struct{}

func (Untimed) Acknowledged(time.Time, any)         {}
func (Untimed) Refused(time.Time, any, packet.Code) {}
func (Untimed) Lost()                               {}
func (Untimed) Kept()                               {}
func (Untimed) Left(*Message)                       {}
func (Untimed) IsOverdue(string, time.Time) bool    { return false }
func (Untimed) MayLackSpace(time.Time) bool         { return false }

// A Watcher sees all packets of one connection, and its end. It must not keep a packet.
type Watcher interface {
	Sent(packet.Packet)
	Received(packet.Packet)
	Ended()
}

// Conn is an MQTT connection of a client, over any network. One goroutine uses it.
type Conn struct {
	Socket  net.Conn
	Client  string
	Connack *packet.Connack
	Opened  time.Time
	Ended   bool
	// Abandoned is when the client has stopped reading and left the socket open, or zero.
	Abandoned time.Time
	Watcher   Watcher // may be nil

	history *History
	node    string
	judge   Judge
	version packet.Version
	in, out []byte
}

// NewConn returns a connection on which nothing is sent yet. node names the other end in the history.
func NewConn(h *History, socket net.Conn, node string, j Judge) *Conn {
	return &Conn{Socket: socket, Opened: time.Now(), history: h, node: node, judge: j}
}

// Handshake sends CONNECT, and reports whether CONNACK has come, whatever it says.
func (c *Conn) Handshake(ctx context.Context, hello *packet.Connect) bool {
	c.Client, c.version = hello.ClientID, hello.Version
	c.Send(hello)
	p, ok := Await[packet.Packet](ctx, c, "CONNACK", nil)
	if c.Connack, _ = p.(*packet.Connack); ok && c.Connack == nil {
		c.violate("gets %s before CONNACK", Show(p))
	}
	return c.Connack != nil
}

// Connect is Handshake for a client that has the right to connect. It reports whether the node has accepted it.
func (c *Conn) Connect(ctx context.Context, hello *packet.Connect) bool {
	if !c.Handshake(ctx, hello) {
		return false
	}
	if code := c.Connack.Code; !c.Succeeded(c.Opened, "CONNECT", code) {
		if !isUnavailable(code) && !c.lacksSpace(c.Opened, code) {
			c.violate("gets %s", Show(c.Connack))
		}
		return false
	}
	if hello.CleanStart && c.Connack.SessionPresent {
		c.violate("gets Session Present after Clean Start")
	}
	return true
}

// isUnavailable reports whether a code tells the client to come again later or elsewhere.
func isUnavailable(code packet.Code) bool {
	switch code {
	case packet.CodeServerUnavailable, packet.CodeServerBusy, packet.CodeServerShuttingDown,
		packet.CodeUseAnotherServer, packet.CodeServerMoved, packet.CodeConnectionRateExceeded:
		return true
	}
	return false
}

func (c *Conn) lacksSpace(asked time.Time, code packet.Code) bool {
	return code == packet.CodeQuotaExceeded && c.judge.MayLackSpace(asked)
}

// Succeeded judges the answer to a request that was sent at asked.
func (c *Conn) Succeeded(asked time.Time, what any, code packet.Code) bool {
	if code.Failed() {
		c.judge.Refused(asked, what, code)
	} else {
		c.judge.Acknowledged(asked, what)
	}
	return !code.Failed()
}

func (c *Conn) violate(format string, args ...any) {
	c.history.Violate(Protocol, c.Client, "%s at %s %s", c.Client, c.node, fmt.Sprintf(format, args...))
}

func (c *Conn) trace(direction string, p packet.Packet) {
	switch p.(type) {
	case *packet.Publish, *packet.Ack:
		if c.history.out == nil {
			return
		}
	}
	c.history.Record(c.Client, "%s %s: %s", direction, c.node, Show(p))
}

// Send sends a packet. If the connection is broken, Next tells.
func (c *Conn) Send(p packet.Packet) {
	c.queue(p)
	c.flush()
}

// queue keeps a packet until Next has to wait, so that many share a write.
func (c *Conn) queue(p packet.Packet) {
	if c.trace("to", p); c.Watcher != nil {
		c.Watcher.Sent(p)
	}
	c.out = p.Append(c.out, c.version)
}

func (c *Conn) flush() {
	if len(c.out) == 0 {
		return
	}
	_ = c.Socket.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := c.Socket.Write(c.out)
	if c.out = c.out[:0]; errors.Is(err, os.ErrDeadlineExceeded) {
		c.isOverdue(ReadyIsAble, time.Now().Add(-writeTimeout), "room in its socket")
		c.Close()
	}
}

// Close ends the connection without DISCONNECT.
func (c *Conn) Close() {
	if !c.Ended {
		c.end()
		c.history.Record(c.Client, "closes its connection to %s", c.node)
	}
	c.Socket.Close()
}

func (c *Conn) end() {
	if c.Ended = true; c.Watcher != nil {
		c.Watcher.Ended()
	}
}

// Disconnect ends the connection in order.
func (c *Conn) Disconnect() {
	if !c.Ended {
		c.Send(&packet.Disconnect{})
	}
	c.Close()
}

// Next returns the next packet, which the caller may keep. It is nil if none has come in time, or if c.Ended.
func (c *Conn) Next(deadline time.Time) packet.Packet {
	for !c.Ended {
		h, body, n, err := packet.Next(c.in, 0)
		var p packet.Packet
		if n > 0 {
			c.in = c.in[n:]
			p, err = packet.Decode(h, body, c.version)
		}
		switch {
		case err != nil:
			c.violate("gets an invalid packet: %v", err)
			c.Close()
		case p != nil:
			if c.trace("from", p); c.Watcher != nil {
				c.Watcher.Received(p)
			}
			return p
		case !c.read(deadline):
			return nil
		}
	}
	return nil
}

// read reports whether more bytes have come.
func (c *Conn) read(deadline time.Time) bool {
	if c.flush(); len(c.in) == cap(c.in) {
		c.in = slices.Grow(c.in, readBytes)
	}
	_ = c.Socket.SetReadDeadline(deadline)
	n, err := c.Socket.Read(c.in[len(c.in):cap(c.in)])
	switch c.in = c.in[:len(c.in)+n]; {
	case n > 0 || c.Ended:
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.judge.Kept()
	default:
		c.end()
		c.history.Record(c.Client, "loses its connection to %s: %v", c.node, err)
		c.judge.Lost()
	}
	return n > 0
}

// isOverdue reports whether the node should have answered by now, which is a violation.
func (c *Conn) isOverdue(promise string, asked time.Time, what any) bool {
	if !c.judge.IsOverdue(promise, asked) {
		return false
	}
	c.history.Violate(promise, c.Client, "%s is ready, but %s has waited for %v since %s", c.node, c.Client, what, c.history.Clock(asked))
	return true
}

// Await waits for a packet of a type for which wanted, if not nil, is true. It acknowledges messages, and skips
// other packets. It returns false if ctx or the connection ends, or if the node is overdue.
func Await[P packet.Packet](ctx context.Context, c *Conn, what string, wanted func(P) bool) (found P, ok bool) {
	return AwaitAs(ctx, c, ReadyIsAble, what, wanted)
}

// AwaitAs is Await for a packet whose absence breaks another promise.
func AwaitAs[P packet.Packet](ctx context.Context, c *Conn, promise, what string, wanted func(P) bool) (found P, ok bool) {
	for began := time.Now(); ctx.Err() == nil && !c.Ended && !c.isOverdue(promise, began, what); {
		p := c.Next(time.Now().Add(tick))
		c.Answer(p)
		if p, is := p.(P); is && (wanted == nil || wanted(p)) {
			return p, true
		}
	}
	return found, false
}

// Answer acknowledges a message, or the next step of its delivery. It ignores other packets.
func (c *Conn) Answer(p packet.Packet) {
	c.queueAnswer(p)
	c.flush()
}

func (c *Conn) queueAnswer(p packet.Packet) {
	switch p := p.(type) {
	case *packet.Publish:
		switch p.QoS {
		case packet.QoS1:
			c.queue(&packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
		case packet.QoS2:
			c.queue(&packet.Ack{Type: packet.TypePubrec, PacketID: p.PacketID})
		}
	case *packet.Ack:
		if p.Type == packet.TypePubrel {
			c.queue(&packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID})
		}
	}
}

// Subscribe returns true after a successful SUBACK. seen, if not nil, gets the messages that come before it.
func (c *Conn) Subscribe(ctx context.Context, filter string, qos packet.QoS, seen func(*packet.Publish)) bool {
	asked := time.Now()
	c.Send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: qos}}})
	p, ok := Await(ctx, c, "SUBACK", func(p packet.Packet) bool {
		if m, is := p.(*packet.Publish); is && seen != nil {
			seen(m)
		}
		_, is := p.(*packet.Suback)
		return is
	})
	return ok && c.Succeeded(asked, "SUBSCRIBE", p.(*packet.Suback).Codes[0])
}

// Publish returns true when a message with QoS 1 or 2 is acknowledged, and its exchange is over.
func (c *Conn) Publish(ctx context.Context, p *packet.Publish) bool {
	asked := time.Now()
	p.PacketID = 1
	c.Send(p)
	isAnswer := func(a *packet.Ack) bool { return a.Type != packet.TypePubrel }
	a, ok := Await(ctx, c, fmt.Sprintf("the acknowledgement of QoS %d on %s", p.QoS, p.Topic), isAnswer)
	if ok = ok && c.Succeeded(asked, "PUBLISH", a.Code); ok && p.QoS == packet.QoS2 {
		c.Send(&packet.Ack{Type: packet.TypePubrel, PacketID: p.PacketID})
		_, ok = Await(ctx, c, "PUBCOMP", isAnswer)
	}
	return ok
}
