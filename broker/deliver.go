package broker

import (
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/internal/subscriptions"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file brings messages to the connections of their subscribers. There a delivery.Sender decides what becomes of them.

// Deliver is part of Local. It hands m to the transient subscribers of this node
// ([MQTT-3.3.4-2] to [MQTT-3.3.4-5]), and to one member of each Shared Subscription in picks.
func (b *Broker) Deliver(m *shoalpb.Message, picks []*shoalpb.Pick) (refused []*shoalpb.Pick) {
	if len(picks) == 0 || !picks[0].Only {
		b.deliverAll(m)
	}
	for _, p := range picks {
		if b.deliverShared(m, p) {
			refused = append(refused, p)
		}
	}
	return refused
}

// deliverAll hands m to all matching subscribers except those of Shared Subscriptions.
func (b *Broker) deliverAll(m *shoalpb.Message) {
	targets, stamp := b.subs.Match(m.Topic)
	if len(targets) == 0 {
		return
	}
	f := message.NewFanout(m)
	defer f.Free()
	matched := uint64(0)
	for i := range targets {
		t := &targets[i]
		if t.Copies == nil {
			matched += deliverCopy(t, f, &delivery.Live{Message: m, Stamp: stamp})
			continue
		}
		for k := range *t.Copies {
			matched += deliverCopy(&(*t.Copies)[k].Target, f, &delivery.Live{Message: m, Stamp: stamp, Copies: t.Copies, Index: k})
		}
	}
	b.metrics.matched.Add(matched)
}

// deliverCopy hands the message of f to a target. It returns 1, or 0 if No Local excludes the
// message or the subscription is not in force yet.
func deliverCopy(t *subscriptions.Target[*conn], f *message.Fanout, live *delivery.Live) (matched uint64) {
	m := f.Message
	g := subscriptions.GrantOf(t, m.Publisher)
	if g == nil {
		return 0
	}
	live.Overlaps = int(g.Subscriptions) - 1
	qos := min(uint8(m.Qos), g.QoS)
	if qos == 0 {
		return t.To.deliverQoS0(f, m.Retain && g.Retain, g.IDs, live)
	}
	return t.To.deliverWithAck(f, &session.Delivery{QoS: qos, Retain: m.Retain && g.Retain, Identifiers: g.IDs, Message: m}, live)
}

// deliverQoS0 gives a transient session the message of f with QoS 0.
func (c *conn) deliverQoS0(f *message.Fanout, retain bool, ids []uint32, live *delivery.Live) (matched uint64) {
	c.io.Lock()
	defer c.unlock()
	if !c.trySendQoS0(f, retain, ids) {
		t := c.turn()
		if t.LeaveToRetainedSends(live) {
			return 0
		}
		t.OfferQoS0(f, retain, ids, live)
	}
	return 1
}

// trySendQoS0 sends a message that needs no turn, and reports whether it has. Locked.
func (c *conn) trySendQoS0(f *message.Fanout, retain bool, ids []uint32) bool {
	var w delivery.Wire
	if c.describeWire(&w); c.io.Pending() >= w.MaxOutputBytes {
		c.describeBurst(&w.Burst)
	}
	if !c.sender.TrySendQoS0(&w, f, retain, ids) {
		return false
	}
	c.countDelivered(0, 1)
	c.countForTenant(1, len(f.Message.Payload))
	if w.Watched || c.broker.config.Tracer != nil {
		c.observe([]delivery.Note{{Kind: delivery.NoteSent, Message: f.Message}})
	}
	return true
}

// deliverWithAck gives a transient session the message of f with QoS 1 or 2.
func (c *conn) deliverWithAck(f *message.Fanout, d *session.Delivery, live *delivery.Live) (matched uint64) {
	c.io.Lock()
	defer c.unlock()
	if c.sender.Queued() > 0 || !c.trySend(d) {
		t := c.turn()
		if t.LeaveToRetainedSends(live) {
			return 0
		}
		t.Offer(f, d, live)
	}
	return 1
}

// trySend is trySendQoS0 for QoS 1 and 2. Locked.
func (c *conn) trySend(d *session.Delivery) bool {
	var w delivery.Wire
	if c.describeWire(&w); !c.sender.TrySend(&w, d) {
		return false
	}
	c.countDelivered(d.QoS, 1)
	c.countForTenant(1, len(d.Message.Payload))
	if !d.Retain {
		c.broker.metrics.observeDelivery(d.Message, d.QoS, 0)
	}
	c.traceDelivery(d.Message, d.QoS, 0)
	return true
}

// Deliver is part of session.Sink.
func (c *conn) Deliver(entries []session.Delivery) {
	c.io.Lock()
	defer c.unlock()
	if len(entries) > 0 {
		c.turn().Deliver(entries)
	}
	if len(entries) == 0 || entries[len(entries)-1].Seq != 0 { // QoS 0 is not from the queue
		c.beginReading()
	}
}

// Written is part of transport.User.
func (c *conn) Written() {
	if c.sender.HasWaiting() || len(c.historyReaders()) > 0 {
		c.turn().Written()
	}
	c.unlock()
}

// endDeliveries removes the client's subscriptions and its queue when the connection ends. It
// returns the highest Seq that was sent.
func (c *conn) endDeliveries() (sentHi uint64) {
	c.addMemory(memory.Subscriptions, -c.broker.subs.RemoveAll(c, c.broker.cluster.RemoveRoutes))
	c.io.Lock()
	defer c.unlock()
	c.untrackLag()
	c.unlistStalled()
	if d, ok := c.sender.OldestInFlight(); ok {
		c.broker.unanswered.note(c.accepted.clientID, &d)
	}
	for len(c.historyReaders()) > 0 {
		c.removeHistoryReader(c.historyReaders()[0].sub.Filter)
	}
	if c.cold != nil && c.cold.wasTooFarBehind {
		return c.turn().Close(delivery.TooFarBehind)
	}
	return c.turn().Close(delivery.Closed)
}
