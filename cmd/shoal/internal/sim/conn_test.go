package sim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// conn is an MQTT connection of a client. One goroutine uses it.
type conn struct {
	net.Conn
	w       *world
	client  string
	to      *process
	version packet.Version
	connack *packet.Connack
	opened  time.Time
	buf     []byte
	ended   bool
	// doomed: the node may close it, for example because another connection takes its session over.
	doomed bool
}

// connect connects to a process, and returns nil without a successful CONNACK. The client gives up after limit.
func (w *world) connect(ctx context.Context, to *process, port uint16, hello *packet.Connect, limit time.Duration) *conn {
	if to == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	dialling, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	nc, err := w.cluster.Clients.Dial(dialling, to.Host.Addr(port))
	if err != nil {
		return nil
	}
	c := &conn{Conn: nc, w: w, client: hello.ClientID, to: to, version: hello.Version, opened: time.Now()}
	if !to.Stack.Serves(nc) { // the node has restarted meanwhile
		c.Close()
		return nil
	}
	// A CONNECT that the client has given up may still be on its way to the shard, and supersede this one.
	last, _ := w.gaveUp.Load(c.client)
	c.doomed = last != nil && time.Since(last.(time.Time)) < patience
	c.send(hello)
	c.connack, _ = await[*packet.Connack](ctx, c, "CONNACK", nil)
	c.doomed = false
	switch {
	case c.connack == nil && !c.ended:
		w.gaveUp.Store(c.client, time.Now())
	case c.connack == nil:
	case c.connack.Code.Failed():
		w.refused(to, c.client, c.opened, fmt.Sprintf("refuses the CONNECT of %s: %v", c.client, c.connack.Code))
	default:
		c.acknowledged(c.opened, "CONNECT")
		if hello.CleanStart && c.connack.SessionPresent {
			w.violate(protocol, c.client, "%s gets Session Present after Clean Start", c.client)
		}
		return c
	}
	c.Close()
	return nil
}

// acknowledged checks that the node had the right to acknowledge a request of a time.
func (c *conn) acknowledged(asked time.Time, what any) {
	if c.w.inMinority(c.to, asked, longestLease) {
		c.w.violate(minority, c.client, "%s acknowledges %v without a majority", c.to, what)
	}
}

func (c *conn) send(p packet.Packet) {
	c.w.add(c.client, "to %s: %v", c.to, shown{p})
	_, _ = c.Write(p.Append(nil, c.version)) // next reports the end
}

func (c *conn) Close() error {
	if !c.ended {
		c.ended = true
		c.w.add(c.client, "closes its connection to %s", c.to)
	}
	return c.Conn.Close()
}

// next returns the next packet. It is nil if none has come in time, or if c.ended.
func (c *conn) next(deadline time.Time) packet.Packet {
	for !c.ended {
		h, body, n, err := packet.Next(c.buf, 0)
		var p packet.Packet
		if n > 0 {
			c.buf = c.buf[n:]
			p, err = packet.Decode(h, body, c.version)
		}
		if err != nil {
			c.w.violate(protocol, c.client, "%s sends an invalid packet: %v", c.to, err)
			c.Close()
			return nil
		}
		if p != nil {
			c.w.add(c.client, "from %s: %v", c.to, shown{p})
			return p
		}
		var b [2048]byte
		_ = c.SetReadDeadline(deadline)
		n, err = c.Read(b[:])
		if c.buf = append(c.buf, b[:n]...); errors.Is(err, os.ErrDeadlineExceeded) {
			break
		} else if err != nil {
			c.ended = true
			c.w.add(c.client, "loses its connection to %s: %v", c.to, err)
			if !c.doomed && c.connack != nil && c.w.isAlone(c.to) {
				c.w.violate(available, c.client, "%s is the only node, but closes the connection of %s", c.to, c.client)
			} else if !c.doomed {
				c.w.refused(c.to, c.client, time.Now(), "closes the connection of "+c.client)
			}
		}
	}
	if !c.ended && c.connack != nil && c.w.inMinority(c.to, time.Now(), grace) {
		c.w.violate(minority, c.client, "%s keeps the connection of %s without a majority", c.to, c.client)
		c.Close()
	}
	return nil
}

// await waits for a packet of a type for which wanted, if not nil, is true. It acknowledges messages, and skips
// other packets. It returns false if ctx or the connection ends, or if the node is overdue, which is a violation.
func await[P packet.Packet](ctx context.Context, c *conn, what string, wanted func(P) bool) (found P, ok bool) {
	return awaitAs(ctx, c, readyIsAble, what, wanted)
}

// awaitAs is await for a packet whose absence breaks another promise.
func awaitAs[P packet.Packet](ctx context.Context, c *conn, promise, what string, wanted func(P) bool) (found P, ok bool) {
	answers := 1
	if promise == register {
		answers = replayAnswers
	}
	for began := time.Now(); ctx.Err() == nil && !c.ended; {
		p := c.next(time.Now().Add(500 * time.Millisecond))
		c.answer(p)
		if p, is := p.(P); is && (wanted == nil || wanted(p)) {
			return p, true
		}
		if c.w.isOverdue(c.to, began, answers) {
			c.w.violate(promise, c.client, "%s is ready, but %s has waited for %s since %s", c.to, c.client, what, c.w.clock(began))
			break
		}
	}
	return found, false
}

// answer acknowledges a message, or the next step of its delivery.
func (c *conn) answer(p packet.Packet) {
	switch p := p.(type) {
	case *packet.Publish:
		if p.QoS == packet.QoS1 {
			c.send(&packet.Ack{Type: packet.TypePuback, PacketID: p.PacketID})
		} else if p.QoS == packet.QoS2 {
			c.send(&packet.Ack{Type: packet.TypePubrec, PacketID: p.PacketID})
		}
	case *packet.Ack:
		if p.Type == packet.TypePubrel {
			c.send(&packet.Ack{Type: packet.TypePubcomp, PacketID: p.PacketID})
		}
	}
}

// subscribe returns true after a successful SUBACK. seen, if not nil, gets the messages that come before it.
func (c *conn) subscribe(ctx context.Context, filter string, qos packet.QoS, seen func(*packet.Publish)) bool {
	asked := time.Now()
	c.send(&packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: filter, QoS: qos}}})
	p, ok := await(ctx, c, "SUBACK", func(p packet.Packet) bool {
		if m, is := p.(*packet.Publish); is && seen != nil {
			seen(m)
		}
		_, is := p.(*packet.Suback)
		return is
	})
	return ok && c.succeeded(asked, "SUBSCRIBE", p.(*packet.Suback).Codes[0])
}

// publish returns true when a message with QoS 1 or 2 is acknowledged, and its exchange is over.
func (c *conn) publish(ctx context.Context, p *packet.Publish) bool {
	asked := time.Now()
	p.PacketID = 1
	c.send(p)
	isAnswer := func(a *packet.Ack) bool { return a.Type != packet.TypePubrel }
	a, ok := await(ctx, c, fmt.Sprintf("the acknowledgement of QoS %d on %s", p.QoS, p.Topic), isAnswer)
	if ok = ok && c.succeeded(asked, "PUBLISH", a.Code); ok && p.QoS == packet.QoS2 {
		c.send(&packet.Ack{Type: packet.TypePubrel, PacketID: p.PacketID})
		_, ok = await(ctx, c, "PUBCOMP", isAnswer)
	}
	return ok
}

// succeeded judges the answer to a request of a time.
func (c *conn) succeeded(asked time.Time, what any, code packet.Code) bool {
	if code.Failed() {
		c.w.refused(c.to, c.client, asked, fmt.Sprintf("refuses %v of %s: %v", what, c.client, code))
		return false
	}
	c.acknowledged(asked, what)
	return true
}

// disconnect ends the connection in order.
func (c *conn) disconnect() {
	if !c.ended {
		c.send(&packet.Disconnect{})
	}
	c.Close()
}

// shown is a packet as the history shows it.
type shown struct{ packet.Packet }

func (s shown) String() string {
	flag := func(name string, on bool) string {
		if on {
			return ", " + name
		}
		return ""
	}
	switch p := s.Packet.(type) {
	case *packet.Connect:
		return fmt.Sprintf("CONNECT level %d%s%s", p.Version, flag("clean", p.CleanStart), flag("Will", p.Will != nil))
	case *packet.Connack:
		return fmt.Sprintf("CONNACK %v%s", p.Code, flag("session present", p.SessionPresent))
	case *packet.Publish:
		var number int
		_, _ = fmt.Sscan(string(p.Payload), &number)
		return fmt.Sprintf("PUBLISH %s #%d, QoS %d, id %d%s%s", p.Topic, number, p.QoS, p.PacketID, flag("retain", p.Retain), flag("dup", p.Dup))
	case *packet.Ack:
		return fmt.Sprintf("%v id %d%s", p.Type, p.PacketID, flag(p.Code.String(), p.Code.Failed()))
	case *packet.Subscribe:
		return fmt.Sprintf("SUBSCRIBE %s, QoS %d", p.Subscriptions[0].Filter, p.Subscriptions[0].QoS)
	case *packet.Suback:
		return "SUBACK" + flag(p.Codes[0].String(), p.Codes[0].Failed())
	case *packet.Disconnect:
		return "DISCONNECT" + flag(p.Code.String()+" "+p.ReasonString, p.Code.Failed())
	case *packet.Unsubscribe:
		return "UNSUBSCRIBE " + p.Filters[0]
	case *packet.Unsuback:
		return "UNSUBACK"
	}
	return fmt.Sprintf("%T", s.Packet)
}
