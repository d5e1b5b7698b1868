//go:build linux

package load

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// Replay is one durable session that subscribes to many retained messages at once. It leaves
// them with the broker.
type Replay struct{ Messages int }

// Run stores the messages and returns Seconds from SUBSCRIBE to the last message, and the CPU of
// each.
func (r Replay) Run(t Target) (Figures, error) {
	l, err := newLoop()
	if err != nil {
		return nil, err
	}
	defer l.close()
	topics := fmt.Sprintf("bench/%08x/", rand.Uint32())
	if err := r.store(l, t, topics); err != nil {
		return nil, err
	}
	conns, err := l.connect(1, t, 0, topics, false)
	if err != nil {
		return nil, err
	}
	subscriber, arrived, last, subscribed := conns[0], 0, time.Now(), false
	subscriber.take = func(c *conn, h packet.Header, body []byte) error {
		switch h.Type {
		case packet.TypeSuback:
			subscribed = body[2] < 0x80
			return nil
		case packet.TypePublish:
			arrived, last = arrived+1, time.Now()
			id := body[2+binary.BigEndian.Uint16(body):]
			c.send(byte(packet.TypePuback)<<4, 2, id[0], id[1])
			return nil
		}
		return fmt.Errorf("the subscriber got %s", h.Type)
	}
	used, begin := t.ProcessorTime(), time.Now()
	subscribe := packet.Subscribe{PacketID: 1, Subscriptions: []packet.Subscription{{Filter: topics + "#", QoS: packet.QoS1}}}
	subscriber.send(subscribe.Append(nil, packet.V311)...)
	for arrived < r.Messages {
		if time.Since(last) > patience {
			return nil, fmt.Errorf("%d of %d retained messages did not arrive, subscribed: %v", r.Messages-arrived, r.Messages, subscribed)
		}
		if err := l.turn(10 * time.Millisecond); err != nil {
			return nil, err
		}
	}
	f := Figures{Seconds: last.Sub(begin).Seconds(), CPU: perUnit(t.ProcessorTime()-used, r.Messages)}
	if err := l.disconnect(conns); err != nil {
		return nil, err
	}
	if conns, err = l.connect(1, t, 0, topics, true); err != nil { // removes the session
		return nil, err
	}
	return f, l.disconnect(conns)
}

// Store is retained messages without subscribers. It leaves them with the broker.
type Store struct{ Messages int }

// Run stores the messages, and returns CPU and Rate.
func (s Store) Run(t Target) (Figures, error) {
	l, err := newLoop()
	if err != nil {
		return nil, err
	}
	defer l.close()
	used, begin := t.ProcessorTime(), time.Now()
	if err := Replay(s).store(l, t, fmt.Sprintf("bench/%08x/", rand.Uint32())); err != nil {
		return nil, err
	}
	return Figures{CPU: perUnit(t.ProcessorTime()-used, s.Messages), Rate: float64(s.Messages) / time.Since(begin).Seconds()}, nil
}

// store publishes the messages at QoS 1, and waits for their PUBACKs.
func (r Replay) store(l *loop, t Target, topics string) error {
	const publishers, size = 20, 64
	conns, err := l.connect(publishers, t, 0, topics+"p", true)
	if err != nil {
		return err
	}
	err = l.ask(r.Messages, publishers*window, packet.TypePuback, func(i int) (*conn, error) {
		c := conns[i%publishers]
		p := packet.Publish{
			QoS: packet.QoS1, Retain: true, Topic: fmt.Append(nil, topics, i), Payload: make([]byte, size), PacketID: uint16(i/publishers%(1<<15) + 1),
		}
		c.send(p.Append(nil, packet.V311)...)
		return c, nil
	})
	if err != nil {
		return err
	}
	return l.disconnect(conns)
}
