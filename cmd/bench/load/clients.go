//go:build linux

package load

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// atOnce is how many clients wait for CONNACK or SUBACK at the same time.
const atOnce = 100

// keepAlive is longer than a load takes.
const keepAlive = 600 // seconds

// ask calls send n times, each for a packet on a connection of its own, and waits for the
// answers, of the type want. At most limit answers are outstanding.
func (l *loop) ask(n, limit int, want packet.Type, send func(i int) (*conn, error)) error {
	return l.converse(n, limit, want, func(i int, answered taker) error {
		c, err := send(i)
		if err == nil {
			c.take = answered
		}
		return err
	})
}

// taker handles a packet of the broker.
type taker = func(c *conn, h packet.Header, body []byte) error

// expect returns an error if a packet is not of the type want, or refuses something.
func expect(want packet.Type, h packet.Header, body []byte) error {
	if h.Type != want {
		return fmt.Errorf("the broker sent %s, want %s", h.Type, want)
	}
	if refused := want == packet.TypeConnack && body[1] != 0 || want == packet.TypeSuback && body[2] >= 0x80; refused {
		return fmt.Errorf("the broker refused with %s % x", want, body)
	}
	return nil
}

// converse is ask for exchanges of several packets. begin has to see that answered gets the last one.
func (l *loop) converse(n, limit int, want packet.Type, begin func(i int, answered taker) error) error {
	answered := 0
	take := func(_ *conn, h packet.Header, body []byte) error {
		answered++
		return expect(want, h, body)
	}
	last, since := 0, time.Now()
	for sent := 0; answered < n; {
		for ; sent < n && sent-answered < limit; sent++ {
			if err := begin(sent, take); err != nil {
				return err
			}
		}
		if err := l.turn(patience / 100); err != nil {
			return err
		}
		if answered != last {
			last, since = answered, time.Now()
		} else if time.Since(since) > patience {
			return fmt.Errorf("%d of %d %s are missing after %v", n-answered, n, want, patience)
		}
	}
	return nil
}

// connect connects n clients. Client i has the name prefix with its number, and is at the node
// that comes i+shift places after the first: see Target.addr.
func (l *loop) connect(n int, t Target, shift int, prefix string, clean bool) ([]*conn, error) {
	conns := make([]*conn, n)
	err := l.ask(n, atOnce, packet.TypeConnack, func(i int) (c *conn, err error) {
		conns[i], err = l.sendConnect(t.addr(i, shift), fmt.Sprint(prefix, i), clean)
		return conns[i], err
	})
	return conns, err
}

// sendConnect begins the connection of a client.
func (l *loop) sendConnect(addr, client string, clean bool) (*conn, error) {
	c, err := l.dial(addr)
	if err != nil {
		return nil, err
	}
	p := packet.Connect{Version: packet.V311, CleanStart: clean, KeepAlive: keepAlive, ClientID: client}
	c.send(p.Append(nil, packet.V311)...)
	return c, nil
}

// subscribe subscribes each client to its filters. No SUBSCRIBE waits for the SUBACK of another.
func (l *loop) subscribe(conns []*conn, qos packet.QoS, filters func(i int) []string) error {
	const atOnce = 50 // filters in one SUBSCRIBE
	var asked []*conn // once for each SUBSCRIBE
	for i, c := range conns {
		id := uint16(0)
		for some := range slices.Chunk(filters(i), atOnce) {
			id++
			p := packet.Subscribe{PacketID: id}
			for _, f := range some {
				p.Subscriptions = append(p.Subscriptions, packet.Subscription{Filter: f, QoS: qos})
			}
			c.send(p.Append(nil, packet.V311)...)
			asked = append(asked, c)
		}
	}
	return l.ask(len(asked), len(asked), packet.TypeSuback, func(i int) (*conn, error) { return asked[i], nil })
}

// disconnect ends connections as clients do.
func (l *loop) disconnect(conns []*conn) error {
	for _, c := range conns {
		c.send((&packet.Disconnect{}).Append(nil, packet.V311)...)
	}
	err := l.flush()
	for _, c := range conns {
		c.close()
	}
	return err
}

// pause handles packets for a while.
func (l *loop) pause(d time.Duration) error {
	for end := time.Now().Add(d); ; {
		left := time.Until(end)
		if left <= 0 {
			return nil
		}
		if err := l.turn(left); err != nil {
			return err
		}
	}
}
