package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/alias"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/broker/tracing"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// subscriber sends messages to a client. Deliveries of QoS 0 go directly into the output,
// those of QoS 1 and 2 through the window (outgoing.go), and retained messages when the
// client has room for them (replay.go). It is the session.Sink of the client's Link.
//
// Its fields are locked, except set, which its Index guards. A caller that locks the
// connection and calls a method marked "Locked" must release the lock with the subscriber's
// unlock.
type subscriber struct {
	*conn
	outgoing *outgoing    // nil until the first QoS 1 or 2 delivery
	replays  *replays     // nil if no subscription waits for retained messages
	aliases  *alias.Given // nil for none
	set      subscriptions.Set[*subscriber]
	followed bool // slowdowns follows its backlog
}

var _ session.Sink = (*subscriber)(nil)

// ClientID is part of subscriptions.Subscriber.
func (c *subscriber) ClientID() string { return c.accepted.client }

// Subscriptions is part of subscriptions.Subscriber.
func (c *subscriber) Subscriptions() *subscriptions.Set[*subscriber] { return &c.set }

// Describe is part of session.Sink.
func (c *subscriber) Describe(filters string) session.Client {
	c.io.Lock()
	a, who := c.accepted, c.who
	d := session.Client{Address: c.from().Remote.String(), Listener: c.listener.name, Protocol: uint8(c.format.version)}
	c.io.Unlock()
	if a == nil {
		return session.Client{}
	}
	if who != nil {
		d.User = who.Username
	}
	if !a.durable {
		d.Subscriptions, d.Examined = c.node.subs.List(c, filters)
	}
	return d
}

// unlock reports changed memory to the ledger and releases the lock. Then it makes the calls
// to Link and Cluster that must not be made under the lock.
func (c *subscriber) unlock() {
	var finished []finishing
	var want func()
	queued, owed, sent, window := 0, 0, uint64(0), uint16(0)
	if out := c.outgoing; out != nil {
		sent, window = out.sent(), out.window.Changed()
		queued = out.session.Bytes() + out.apart
		finished, out.finished = out.finished, nil
	}
	rs := c.replays
	if rs != nil {
		owed = rs.bytes()
		want, rs.wanted = rs.wanted, nil
	}
	c.report(memory.Queue, queued)
	c.report(memory.Replays, owed)
	c.conn.unlock()
	for _, f := range finished {
		c.tell(f)
	}
	if sent > 0 {
		c.accepted.link.Sent(sent)
	}
	if window > 0 && c.accepted.durable {
		if l, ok := c.accepted.link.(windowLink); ok {
			l.SetWindow(window)
		}
	}
	if want != nil {
		want()
	}
}

// tell reports a finished delivery to the Link, or to the Cluster if another member is to get
// it.
func (c *subscriber) tell(f finishing) {
	switch link := c.accepted.link; {
	case f.passed != nil && c.accepted.durable:
		link.PassOn(f.passed)
	case f.passed != nil:
		c.node.cluster.Redispatch(f.passed.Share, f.passed.Message)
	case f.begun:
		link.Release(f.seq, func(err error) { c.released(f.seq, err) })
	case f.expired:
		link.Expired(f.seq)
	default:
		link.Ack(f.seq)
	}
}

// end removes the client's subscriptions and its queue when the connection ends. It returns the highest Seq
// that was sent.
func (c *subscriber) end() (sentHi uint64) {
	c.hold(memory.Subscriptions, -c.node.subs.RemoveAll(c, c.node.cluster.RemoveRoutes))
	c.io.Lock()
	if c.outgoing != nil {
		sentHi = c.outgoing.sentHi()
	}
	c.forgetLag()
	left := c.dropQueue()
	c.unlock()
	for _, o := range left {
		c.node.cluster.Redispatch(o.share, o.message)
	}
	return sentHi
}

// deliver puts a PUBLISH of QoS 0 into the output, or drops and counts it.
func (c *subscriber) deliver(f *message.Fanout, retain bool, ids []uint32, live *liveMark) {
	c.io.Lock()
	value := c.replays.isValue(live)
	switch why := c.put(f, retain || value, ids); why {
	case notDropped:
		c.replays.note(live, value)
	default:
		if live != nil && (why == dropOutputFull || why == dropMemory) { // for other reasons it would never get it
			c.replays.miss(live)
		}
		c.node.lose(c.accepted.client, f.Message, why)
	}
	c.io.Unlock() // the ledger learns the size of the output when it is written
}

// put puts a PUBLISH of QoS 0 into the output, or returns why it did not. Locked.
func (c *subscriber) put(f *message.Fanout, retain bool, ids []uint32) drop {
	if c.phase.Load() != serving {
		return dropClosed
	}
	if !c.mayReceive(f.Message) {
		return dropNotAuthorized
	}
	if ms := f.Message.ExpiryMs; ms != nil && *ms == 0 { // [MQTT-3.3.2-5]
		return dropExpired
	}
	if c.aliases != nil { // aliases differ, so the encoded packet cannot be shared
		p := packet.Publish{Retain: retain, SubscriptionIDs: ids}
		message.FillPublish(&p, f.Message)
		why := c.outputFull(p.Size(c.format.version))
		if why == notDropped && !c.appendPublish(&p) {
			why = dropTooLarge
		}
		if why == notDropped {
			sentOnce(c.conn, f.Message)
		}
		return why
	}
	wire := f.Encode(c.format.version, retain, ids)
	if len(wire) == 0 || c.format.maxPacket > 0 && len(wire) > int(c.format.maxPacket) { // [MQTT-3.1.2-24]
		return dropTooLarge
	}
	if why := c.outputFull(len(wire)); why != notDropped {
		return why
	}
	c.io.SetOutput(append(c.io.Output(), wire...))
	c.node.metrics.packetsSent[packet.TypePublish].Add(1)
	c.node.metrics.delivered[0].Add(1)
	sentOnce(c.conn, f.Message)
	return notDropped
}

// sentOnce tells those who look that a message with QoS 0 was put into the output. c is locked.
func sentOnce(c *conn, m *shoalpb.Message) {
	if c.node.config.Tracer != nil {
		traceDelivery(c, m, 0, 0)
	}
	if c.node.isWatched() {
		noteSent(c, m, 0, 0, false)
	}
}

// traceDelivery tells the Tracer that a message was put into the output. c is locked.
func traceDelivery(c *conn, m *shoalpb.Message, qos uint8, waited time.Duration) {
	c.node.config.Tracer.Deliver(tracing.Message{
		Topic: m.Topic, Properties: m.Properties, Bytes: len(m.Payload), QoS: qos, Client: c.accepted.client,
	}, waited)
}

// present sends the messages that match a new subscription, as its retained messages. Those
// without payload are none. Locked.
func (c *subscriber) present(messages []*shoalpb.Message, filter string, id uint32) {
	f := message.NewFanout(nil)
	defer f.Free()
	var ids []uint32
	if id != 0 {
		ids = []uint32{id}
	}
	for _, m := range messages {
		if len(m.Payload) == 0 || !topic.MatchOne(filter, m.Topic) {
			continue
		}
		f.Reset(m)
		c.node.metrics.matched.Add(1)
		if why := c.put(f, true, ids); why != notDropped {
			c.node.metrics.dropped[why].Add(1)
		}
	}
}

// outputFull returns why a PUBLISH of QoS 0 does not fit into the output, or notDropped if it
// fits. Locked.
func (c *subscriber) outputFull(size int) drop {
	switch {
	case c.io.Pending() == 0:
	case c.io.Pending()+size > c.node.config.MaxOutputBytes:
		if !c.outputTakesBurst(size) {
			return dropOutputFull
		}
		c.noteBacklog()
	case c.node.memory.IsShort(memory.DropQoS0):
		return dropMemory
	}
	return notDropped
}

// send sends the message of f to a transient session with QoS 1 or 2. If it has to wait, it is
// copied into the session's queue, or dropped and counted.
func (c *subscriber) send(f *message.Fanout, d *session.Delivery, live *liveMark) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() != serving {
		c.node.metrics.dropped[dropClosed].Add(1)
		return
	}
	value := c.replays.isValue(live)
	d.Retain, d.Value = d.Retain || value, value
	if c.withheld(d.Message) {
		return
	}
	sent := c.start(d)
	if !sent {
		d.Message = f.Keep()
		sent = c.enqueue(*d)
	}
	switch {
	case sent:
		c.replays.note(live, value)
	case live != nil && session.ContentBytes(d) <= c.accepted.bounds.MaxQueuedBytes: // a larger one never fits
		c.replays.miss(live)
	}
}

// Deliver is part of session.Sink.
func (c *subscriber) Deliver(entries []session.Delivery) {
	f := message.NewFanout(nil)
	defer f.Free()
	c.io.Lock()
	defer c.unlock()
	m := &c.node.metrics
	if c.phase.Load() != serving {
		for i := range entries {
			if entries[i].Seq == 0 { // the other entries stay in their shard
				m.matched.Add(1)
				m.dropped[dropClosed].Add(1)
			}
		}
		return
	}
	out, now := c.outgoingState(), m.clock()
	first := out.session.SentHi() == 0 && out.replayedTo == 0 && out.inShard == nil
	if out.session.InFlight()+len(out.replayed) == 0 {
		c.accepted.taken = transport.Nanos(time.Now())
	}
	for i := range entries {
		d := &entries[i]
		if i == len(entries)-1 && d.Seq != 0 {
			c.noteShardBacklog(d, first, now)
		}
		if d.Report {
			out.reports = append(out.reports, d.Seq)
		}
		switch {
		case d.Seq == 0:
			m.matched.Add(1)
			f.Reset(d.Message)
			switch why := c.put(f, d.Retain, d.Identifiers); {
			case why.isRefusal() && d.Share != "":
				c.passAlong(*d)
			case why != notDropped:
				c.node.lose(c.accepted.client, d.Message, why)
			}
		case len(out.held) > 0 || d.Retain && c.flow.subscribing > 0:
			out.hold(d)
		default:
			out.take(d, now)
		}
	}
	c.pump()
}

// takeHeld handles the entries that waited for SUBACK, once no SUBSCRIBE is unanswered.
// Locked.
func (c *subscriber) takeHeld() {
	out := c.outgoing
	if out == nil || c.flow.subscribing > 0 || len(out.held) == 0 {
		return
	}
	now := c.node.metrics.clock()
	for i := range out.held {
		d := &out.held[i]
		d.Age += time.Since(out.heldSince)
		out.apart -= session.ContentBytes(d)
		out.take(d, now)
	}
	out.held = nil
	c.pump()
}

// withheld reports whether the ACL forbids a delivery to the client, and counts the message
// then. Locked.
func (c *subscriber) withheld(m *shoalpb.Message) bool {
	if c.mayReceive(m) {
		return false
	}
	c.node.metrics.dropped[dropNotAuthorized].Add(1)
	return true
}
