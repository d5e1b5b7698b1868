package e2e

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/test/mqtttest"
)

// person is a client that does one thing at a time. If its connection breaks, it repeats the
// step on another node. Only one goroutine may use it.
type person struct {
	nodes   []string
	at      int            // index in nodes of the current or next node
	version packet.Version // 5 by default; change it only before the first online
	access  *access        // nil for plain TCP without a user; change it only before the first online
	connect packet.Connect
	conn    *mqtttest.Conn // nil while offline; acknowledges messages by itself
	// present is Session Present of the last CONNACK.
	present bool
	id      uint16
}

// present contains all persons that are online. Without it, the garbage collector would close
// the connection of a person that the test no longer refers to, although it should stay
// connected.
var present sync.Map

// errNoNode is returned if no node accepts the client.
var errNoNode = errors.New("no node takes the client")

// newPerson returns a client that is offline. It tries nodes[at] first.
func newPerson(nodes []string, at int, c packet.Connect) *person {
	c.RequestProblemInfo = true
	return &person{nodes: nodes, at: at, version: packet.V5, connect: c}
}

// online connects the client, unless it is connected already.
func (p *person) online() error {
	for end := time.Now().Add(patience); p.conn == nil; {
		c, ack, err := p.dial()
		switch {
		case err == nil && ack.Code == packet.CodeSuccess:
			p.conn, p.present = c, ack.SessionPresent
			present.Store(p, nil)
			return nil
		case err == nil:
			c.Close()
			err = fmt.Errorf("CONNACK: %s %s", ack.Code, ack.ReasonString)
		}
		if time.Now().After(end) {
			return fmt.Errorf("%w: %w", errNoNode, err)
		}
		p.at++
		time.Sleep(backoffLeast)
	}
	return nil
}

// dial tries once to connect.
func (p *person) dial() (*mqtttest.Conn, *packet.Connack, error) {
	w, err := p.access.dial(p.nodes[p.at%len(p.nodes)], p.version)
	if err != nil {
		return nil, nil, err
	}
	c := mqtttest.NewConn(w.Conn, p.version)
	c.AutoAck = true
	wait := connackTimeout
	if len(p.nodes) == 1 { // it cannot go elsewhere, and its Will would be published if it left
		wait = patience
	}
	ack, err := c.Connect(*p.access.sign(&p.connect), wait)
	if err != nil {
		c.Close()
		return nil, nil, err
	}
	return c, ack, nil
}

// offline closes the connection without DISCONNECT.
func (p *person) offline() {
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
		present.Delete(p)
	}
}

// leave sends DISCONNECT and closes the connection.
func (p *person) leave() {
	if p.conn != nil {
		p.conn.Send(&packet.Disconnect{})
		p.offline()
	}
}

func (p *person) next() uint16 {
	p.id = p.id%60000 + 1
	return p.id
}

// until receives packets until ok accepts one. It passes earlier messages to got, which may
// be nil.
func (p *person) until(got func(*packet.Publish), ok func(packet.Packet) bool) error {
	for end := time.Now().Add(patience); ; {
		x, err := p.conn.Receive(time.Until(end))
		if err != nil {
			return err
		}
		if ok(x) {
			return nil
		}
		if m, is := x.(*packet.Publish); is && got != nil {
			got(m)
		}
	}
}

// nextPublish returns the next message.
func (p *person) nextPublish() (m *packet.Publish, err error) {
	err = p.until(nil, func(x packet.Packet) (ok bool) { m, ok = x.(*packet.Publish); return ok })
	return m, err
}

// publish publishes a message until it is acknowledged, and reconnects if necessary. It
// passes messages that arrive in the meantime to got, which may be nil.
func (p *person) publish(m packet.Publish, got func(*packet.Publish)) error {
	m.PacketID = p.next()
	for end := time.Now().Add(patience); time.Now().Before(end); {
		if err := p.online(); err != nil {
			return err
		}
		p.conn.Send(&m)
		code, err := p.answer(m.PacketID, got)
		if err == nil && code.Failed() {
			return fmt.Errorf("%s", code)
		}
		if err == nil || errors.Is(err, mqtttest.ErrTimeout) {
			return err
		}
		p.offline()
	}
	return errors.New("no answer to PUBLISH")
}

// answer waits for the PUBACK or PUBREC with this Packet Identifier.
func (p *person) answer(id uint16, got func(*packet.Publish)) (code packet.Code, err error) {
	err = p.until(got, func(x packet.Packet) bool {
		ack, ok := x.(*packet.Ack)
		if ok = ok && ack.PacketID == id && (ack.Type == packet.TypePuback || ack.Type == packet.TypePubrec); ok {
			code = ack.Code
		}
		return ok
	})
	return code, err
}

// publishMany publishes count messages at QoS 1 on the current connection, with at most
// window of them unacknowledged. It returns at the first error.
func (p *person) publishMany(count, window int, message func(i int) packet.Publish) error {
	waiting := 0
	await := func(most int) error {
		for waiting > most {
			x, err := p.conn.Receive(patience)
			if err != nil {
				return err
			}
			if ack, ok := x.(*packet.Ack); ok {
				if ack.Code.Failed() {
					return fmt.Errorf("PUBACK: %s", ack.Code)
				}
				waiting--
			}
		}
		return nil
	}
	for i := range count {
		m := message(i)
		m.QoS, m.PacketID = packet.QoS1, p.next()
		p.conn.Send(&m) // if Send fails, Receive fails too
		waiting++
		if err := await(window - 1); err != nil {
			return err
		}
	}
	return await(0)
}

// subscribe subscribes once, on the current connection. It passes messages that arrive before
// SUBACK to got, which may be nil.
func (p *person) subscribe(got func(*packet.Publish), subs ...packet.Subscription) error {
	id := p.next()
	if err := p.conn.Send(&packet.Subscribe{PacketID: id, Subscriptions: subs}); err != nil {
		return err
	}
	var code packet.Code
	err := p.until(got, func(x packet.Packet) bool {
		ack, ok := x.(*packet.Suback)
		if ok {
			code = ack.Codes[0]
		}
		return ok
	})
	if err == nil && code.Failed() {
		err = fmt.Errorf("SUBACK: %s", code)
	}
	return err
}

// listen subscribes and receives messages until over is true. It reconnects if necessary, and
// subscribes again if the session was lost. It calls ready after each successful subscription
// and when it returns.
func (p *person) listen(over *atomic.Bool, sub packet.Subscription, got func(*packet.Publish), ready func()) error {
	defer ready()
	subscribed := false
	for !over.Load() {
		if p.conn == nil {
			if err := p.online(); err != nil {
				return err
			}
			subscribed = subscribed && p.present
		}
		if !subscribed {
			if err := p.subscribe(got, sub); err != nil {
				p.offline()
				continue
			}
			subscribed = true
			ready()
		}
		x, err := p.conn.Receive(time.Second)
		switch m, ok := x.(*packet.Publish); {
		case ok:
			got(m)
		case errors.Is(err, mqtttest.ErrTimeout):
			p.conn.Send(&packet.Pingreq{})
		case err != nil:
			p.offline()
		}
	}
	return nil
}
