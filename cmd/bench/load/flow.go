//go:build linux

package load

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/cmd/internal/tally"
)

// Flow is messages from publishers to subscribers, to one each. Subscriber i receives what
// publisher i sends, and is at the node after it.
type Flow struct {
	Publishers, Subscribers int // the same, unless there are Filters, FanIn or FanOut
	// FanIn: the subscribers get the messages of all publishers. If there are several, they share a subscription.
	FanIn bool
	// FanOut: each subscriber gets the messages of all publishers. The figures count each copy as a message.
	FanOut bool
	// Lag is how many messages of a publisher may be sent and not have arrived; 0: 200.
	Lag int

	QoS     packet.QoS
	Retain  bool
	Payload int           // bytes, at least 8: the numbers of the publisher and of the message
	Durable bool          // the sessions of subscribers outlive their connections
	Filters int           // total filters of all subscribers; each message matches one of them; 0 means one per subscriber
	Rate    float64       // messages a second, all publishers together; 0: as many as the broker takes
	For     time.Duration // measured, after a quarter of it to warm up
}

const (
	// window is how many messages of a publisher may be unacknowledged. lag is the usual Flow.Lag:
	// without it, queues would grow while a subscriber is slower.
	window, lag = 100, 200
	// nap lets more messages arrive when there is no rate. Larger reads leave more of the
	// CPUs to the broker.
	nap = 200 * time.Microsecond
	// spread is how long nodes have to tell each other of new subscriptions.
	spread = 500 * time.Millisecond
)

// flow is a running Flow.
type flow struct {
	Flow
	filler      filler
	loop        *loop
	topics      string // the beginning of all topics and Client Identifiers
	publishers  []*publisher
	subscribers []*conn
	start       time.Time // when message 0 was due
	due         int       // messages, until now
	measuring   bool
	delivered   int             // while measuring
	twice       int             // messages that came again
	latencies   tally.Latencies // while measuring, with a Rate
}

type publisher struct {
	flow          *flow
	conn          *conn
	packet        []byte // PUBLISH; each message changes its numbers
	header, topic int    // where in packet the payload begins, and the topic ends
	free          []uint16
	due, sent     int
	arrived       tally.Messages // at all subscribers that should get them
	// With FanOut: the messages that each subscriber has, and how many subscribers have one that is still on its way.
	received map[*conn]*tally.Messages
	copies   map[uint32]int
}

// Run publishes for a while. It returns CPU and Rate, and with a rate also P50 and P99.
func (f Flow) Run(t Target) (Figures, error) {
	r, err := f.begin(t)
	if err != nil {
		return nil, err
	}
	defer r.loop.close()
	figures, err := r.measure(t)
	if err != nil {
		return nil, err
	}
	return figures, r.disconnect(t)
}

// begin connects the clients. Unless it fails, the caller closes their loop.
func (f Flow) begin(t Target) (*flow, error) {
	l, err := newLoop()
	if err != nil {
		return nil, err
	}
	r := &flow{Flow: f, loop: l, topics: fmt.Sprintf("bench/%08x/", rand.Uint32())}
	if err := r.connect(t); err != nil {
		l.close()
		return nil, err
	}
	return r, nil
}

func (r *flow) connect(t Target) (err error) {
	if r.subscribers, err = r.loop.connect(r.Subscribers, t, 1, r.topics+"s", !r.Durable); err != nil {
		return err
	}
	if err := r.loop.subscribe(r.subscribers, r.QoS, r.filters); err != nil {
		return err
	}
	publishers, err := r.loop.connect(r.Publishers, t, 0, r.topics+"p", true)
	if err != nil {
		return err
	}
	for i, c := range publishers {
		p := r.newPublisher(i, c)
		r.publishers = append(r.publishers, p)
		c.take = p.take
	}
	for _, c := range r.subscribers {
		c.take = r.take
	}
	return r.loop.pause(spread)
}

// newPublisher encodes the packet of a publisher.
func (r *flow) newPublisher(i int, c *conn) *publisher {
	payload := make([]byte, r.Payload)
	r.filler.fill(payload) // the first call takes some time, which must not be measured
	binary.BigEndian.PutUint32(payload, uint32(i))
	p := &publisher{flow: r, conn: c}
	if r.FanOut {
		p.received, p.copies = make(map[*conn]*tally.Messages), make(map[uint32]int)
		for _, subscriber := range r.subscribers {
			p.received[subscriber] = new(tally.Messages)
		}
	}
	publish := packet.Publish{QoS: r.QoS, Retain: r.Retain, Topic: []byte(r.topic(i)), Payload: payload}
	if r.QoS > 0 {
		publish.PacketID = 1
		for id := range window {
			p.free = append(p.free, uint16(id+1))
		}
	}
	p.packet = publish.Append(nil, packet.V311)
	p.header = len(p.packet) - r.Payload
	p.topic = p.header
	if r.QoS > 0 {
		p.topic -= 2 // the Packet Identifier
	}
	return p
}

// run publishes until a time.
func (r *flow) run(until time.Time) error {
	for now := time.Now(); now.Before(until); now = time.Now() {
		wait := r.release(now)
		if err := r.loop.turn(min(wait, until.Sub(now))); err != nil {
			return err
		}
		if r.Rate == 0 {
			pause := unix.NsecToTimespec(int64(nap))
			_ = unix.Nanosleep(&pause, nil) // a signal may end it early
		}
	}
	return nil
}

// release sends what may be sent, and returns how long to wait for packets.
func (r *flow) release(now time.Time) time.Duration {
	if r.Rate == 0 {
		for _, p := range r.publishers {
			p.due = p.sent + cmp.Or(r.Lag, lag)
			p.send()
		}
		return time.Millisecond
	}
	for ; !now.Before(r.dueAt(r.due)); r.due++ {
		p := r.publishers[r.due%r.Publishers]
		p.due++
		p.send()
	}
	return time.Until(r.dueAt(r.due))
}

func (r *flow) dueAt(number int) time.Time {
	return r.start.Add(time.Duration(float64(number) / r.Rate * float64(time.Second)))
}

// send sends the messages that are due, as far as window and lag allow.
func (p *publisher) send() {
	for p.sent < p.due && p.sent-p.arrived.Len() < cmp.Or(p.flow.Lag, lag) && (p.flow.QoS == 0 || len(p.free) > 0) {
		if p.flow.QoS > 0 {
			packet.SetPacketID(p.packet, p.free[len(p.free)-1])
			p.free = p.free[:len(p.free)-1]
		}
		if p.flow.Filters > 0 {
			setTopic(p.packet[:p.topic], rand.IntN(p.flow.Filters))
		}
		binary.BigEndian.PutUint32(p.packet[p.header+4:], uint32(p.sent))
		p.flow.filler.fill(p.packet[p.header+8:])
		p.conn.send(p.packet...)
		p.sent++
	}
}

// take handles what a publisher gets.
func (p *publisher) take(c *conn, h packet.Header, body []byte) error {
	switch h.Type {
	case packet.TypePubrec:
		c.send(byte(packet.TypePubrel)<<4|2, 2, body[0], body[1])
		return nil
	case packet.TypePuback, packet.TypePubcomp:
		p.free = append(p.free, binary.BigEndian.Uint16(body))
		p.send()
		return nil
	}
	return fmt.Errorf("a publisher got %s", h.Type)
}

// take handles what a subscriber gets.
func (r *flow) take(c *conn, h packet.Header, body []byte) error {
	if h.Type == packet.TypePubrel {
		c.send(byte(packet.TypePubcomp)<<4, 2, body[0], body[1])
		return nil
	}
	if h.Type != packet.TypePublish || len(body) < r.Payload {
		return fmt.Errorf("a subscriber got %s with %d bytes", h.Type, len(body))
	}
	switch packet.QoS(h.Flags >> 1 & 3) {
	case packet.QoS1:
		id := body[len(body)-r.Payload-2:]
		c.send(byte(packet.TypePuback)<<4, 2, id[0], id[1])
	case packet.QoS2:
		id := body[len(body)-r.Payload-2:]
		c.send(byte(packet.TypePubrec)<<4, 2, id[0], id[1])
	}
	return r.count(c, body[len(body)-r.Payload:])
}

// count notes that a message has arrived at a subscriber.
func (r *flow) count(subscriber *conn, payload []byte) error {
	i, number := int(binary.BigEndian.Uint32(payload)), int(binary.BigEndian.Uint32(payload[4:]))
	if i >= len(r.publishers) || number >= r.publishers[i].sent {
		return fmt.Errorf("message %d of publisher %d arrived, but was not sent", number, i)
	}
	if !r.publishers[i].arrive(subscriber, uint32(number)) {
		r.twice++
		return nil
	}
	if !r.measuring {
		return nil
	}
	r.delivered++
	if r.Rate > 0 {
		r.latencies.Add(time.Since(r.dueAt(number*r.Publishers + i)))
	}
	return nil
}

// arrive records that a subscriber has a message. It returns false for a duplicate.
func (p *publisher) arrive(subscriber *conn, number uint32) (isNew bool) {
	if p.received == nil {
		return p.arrived.Add(number)
	}
	if !p.received[subscriber].Add(number) {
		return false
	}
	if p.copies[number]++; p.copies[number] == len(p.received) {
		delete(p.copies, number)
		p.arrived.Add(number)
	}
	return true
}

func (r *flow) measure(t Target) (Figures, error) {
	r.start = time.Now()
	if err := r.run(r.start.Add(r.For / 4)); err != nil {
		return nil, err
	}
	used, begin := t.ProcessorTime(), time.Now()
	r.measuring = true
	for r.delivered == 0 && time.Since(begin) < patience { // on a busy machine nothing may arrive in a short time
		if err := r.run(time.Now().Add(r.For)); err != nil {
			return nil, err
		}
	}
	r.measuring = false
	used = t.ProcessorTime() - used
	f := Figures{CPU: perUnit(used, r.delivered), Rate: float64(r.delivered) / time.Since(begin).Seconds()}
	if p := r.latencies.Percentiles(); p != nil {
		f[P50], f[P99] = p.P50, p.P99
	}
	err := r.settle(patience / 3)
	if r.twice > 0 {
		f[Twice] = float64(r.twice)
	}
	return f, err
}

// settle waits until all messages have been acknowledged and have arrived, but only for so long
// after the last one. At QoS 1 some of them may arrive twice.
func (r *flow) settle(longest time.Duration) error {
	last, since := -1, time.Now()
	for {
		sent, delivered, acknowledged := 0, 0, true
		for _, p := range r.publishers {
			sent += p.sent
			delivered += p.arrived.Len()
			p.due = p.sent // and no more
			acknowledged = acknowledged && (r.QoS == 0 || len(p.free) == window)
		}
		switch {
		case delivered == sent && acknowledged && r.twice > 0 && r.QoS != packet.QoS1:
			return fmt.Errorf("%d of %d messages arrived twice", r.twice, sent)
		case delivered == sent && acknowledged:
			return nil
		}
		if delivered != last {
			last, since = delivered, time.Now()
		} else if time.Since(since) > longest {
			return fmt.Errorf("%d of %d messages were lost, or not acknowledged", sent-delivered, sent)
		}
		if err := r.loop.turn(10 * time.Millisecond); err != nil {
			return err
		}
	}
}

// disconnect disconnects all clients, and removes durable sessions.
func (r *flow) disconnect(t Target) error {
	conns := r.subscribers
	for _, p := range r.publishers {
		conns = append(conns, p.conn)
	}
	err := r.loop.disconnect(conns)
	if r.Durable && err == nil {
		conns, err = r.loop.connect(r.Subscribers, t, 1, r.topics+"s", true)
		if err == nil {
			err = r.loop.disconnect(conns)
		}
	}
	return err
}
