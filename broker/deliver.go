package broker

import (
	"time"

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

// This file delivers messages to clients. Deliveries of QoS 0 go directly into the output, those of
// QoS 1 and 2 through the window (outgoing.go), and retained messages when the client has room for
// them (replay.go).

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
	var live *liveRetained
	if m.Retain {
		live = &liveRetained{message: m, stamp: stamp}
	}
	f := message.NewFanout(m)
	defer f.Free()
	matched := uint64(0)
	for i := range targets {
		t := &targets[i]
		if t.Copies == nil {
			matched += deliverCopy(t, f, live)
			continue
		}
		for k := range *t.Copies {
			matched += deliverCopy(&(*t.Copies)[k].Target, f, live.ofCopy(*t.Copies, k))
		}
	}
	b.metrics.matched.Add(matched)
}

// deliverCopy hands the message of f to a target. It returns 1, or 0 if No Local excludes the
// message.
func deliverCopy(t *subscriptions.Target[*conn], f *message.Fanout, live *liveRetained) (matched uint64) {
	m := f.Message
	g := subscriptions.GrantOf(t, m.Publisher)
	if g == nil {
		return 0
	}
	if qos := min(uint8(m.Qos), g.QoS); qos == 0 {
		t.To.deliverQoS0(f, m.Retain && g.Retain, g.IDs, live)
	} else {
		t.To.deliverWithAck(f, &session.Delivery{QoS: qos, Retain: m.Retain && g.Retain, Identifiers: g.IDs, Message: m}, live)
	}
	return 1
}

// reportFinished reports a finished delivery to the Link, or to the Cluster if another member is to
// get it.
func (c *conn) reportFinished(f finishedDelivery) {
	switch link := c.accepted.link; {
	case f.passOn != nil && c.accepted.durable:
		link.PassOn(f.passOn)
	case f.passOn != nil:
		c.broker.cluster.Redispatch(f.passOn.Share, f.passOn.Message)
	case f.needsPubrel:
		link.Release(f.seq, func(err error) { c.releaseDone(f.seq, err) })
	case f.lost == dropExpired:
		link.Expired(f.seq)
	case f.lost == dropNotAuthorized:
		c.queueLink().Denied(f.seq)
	case f.lost == dropTooLarge:
		c.queueLink().TooLarge(f.seq)
	default:
		link.Ack(f.seq)
	}
}

// endDeliveries removes the client's subscriptions and its queue when the connection ends. It
// returns the highest Seq that was sent.
func (c *conn) endDeliveries() (sentHi uint64) {
	c.addMemory(memory.Subscriptions, -c.broker.subs.RemoveAll(c, c.broker.cluster.RemoveRoutes))
	c.io.Lock()
	if c.outgoing != nil {
		sentHi = c.outgoing.sentHi()
	}
	c.untrackLag()
	left := c.dropQueue()
	c.unlockAndReport()
	for _, o := range left {
		c.broker.cluster.Redispatch(o.share, o.message)
	}
	return sentHi
}

// deliverQoS0 puts a PUBLISH of QoS 0 into the output, or drops and counts it.
func (c *conn) deliverQoS0(f *message.Fanout, retain bool, ids []uint32, live *liveRetained) {
	c.io.Lock()
	if out := c.outgoing; out != nil && !c.accepted.durable && (out.session.Queued() > 0 || out.hasDelayed()) {
		d := session.Delivery{Retain: retain, Identifiers: ids, Message: f.Message}
		if live == nil || c.replays == nil { // a replay has to know at once whether it was sent
			d.After = out.session.LastSeq()
		}
		if c.mustDelay(&d) {
			d.Message = f.Keep()
			c.delay(d)
			c.unlockAndReport()
			return
		}
	}
	value := c.replacesRetained(live)
	switch reason := c.appendQoS0(f, retain || value, ids); reason {
	case notDropped:
		c.replays.recordLive(live, value)
	default:
		if live != nil && (reason == dropOutputFull || reason == dropMemory) { // a replay cannot make up for the other reasons
			c.replays.recordMissed(live)
		}
		c.broker.countDrop(c.accepted.clientID, f.Message, reason)
	}
	c.io.Unlock() // the ledger learns the size of the output when it is written
}

// appendQoS0 puts a PUBLISH of QoS 0 into the output, or returns why it did not. Locked.
func (c *conn) appendQoS0(f *message.Fanout, retain bool, ids []uint32) dropReason {
	if c.phase.Load() != phaseServing {
		return dropClosed
	}
	if c.isGated() {
		return dropUnconfirmed
	}
	if !c.mayReceive(f.Message) {
		return dropNotAuthorized
	}
	if ms := f.Message.ExpiryMs; ms != nil && *ms == 0 { // [MQTT-3.3.2-5]
		return dropExpired
	}
	if c.outAliases != nil { // aliases differ, so the encoded packet cannot be shared
		p := packet.Publish{Retain: retain, SubscriptionIDs: ids}
		message.FillPublish(&p, f.Message)
		reason := c.checkOutputRoom(p.Size(c.format.version))
		if reason == notDropped && !c.appendPublish(&p) {
			reason = dropTooLarge
		}
		if reason == notDropped {
			c.observeQoS0(f.Message)
		}
		return reason
	}
	wire := f.Encode(c.format.version, retain, ids)
	if len(wire) == 0 || c.format.maxPacket > 0 && len(wire) > int(c.format.maxPacket) { // [MQTT-3.1.2-24]
		return dropTooLarge
	}
	if reason := c.checkOutputRoom(len(wire)); reason != notDropped {
		return reason
	}
	c.io.SetOutput(append(c.io.Output(), wire...))
	c.broker.metrics.packetsSent[packet.TypePublish].Add(1)
	c.broker.metrics.delivered[0].Add(1)
	c.activity.delivered++
	c.observeQoS0(f.Message)
	return notDropped
}

// observeQoS0 tells the Tracer and the watchers of events that a message of QoS 0 was put into the
// output. Locked.
func (c *conn) observeQoS0(m *shoalpb.Message) {
	if c.broker.config.Tracer != nil {
		c.traceDelivery(m, 0, 0)
	}
	if c.broker.hasEventWatchers() {
		c.recordSent(m, 0, 0, false)
	}
}

// traceDelivery tells the Tracer that a message was put into the output. Locked.
func (c *conn) traceDelivery(m *shoalpb.Message, qos uint8, waited time.Duration) {
	c.broker.config.Tracer.Deliver(tracing.Message{
		Topic: m.Topic, Properties: m.Properties, Bytes: len(m.Payload), QoS: qos, Client: c.accepted.clientID,
	}, waited)
}

// sendSysValues sends the values of $SYS topics that match a new subscription, as its retained
// messages. It skips those without payload. Locked.
func (c *conn) sendSysValues(messages []*shoalpb.Message, filter string, id uint32) {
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
		c.broker.metrics.matched.Add(1)
		if reason := c.appendQoS0(f, true, ids); reason != notDropped {
			c.broker.metrics.dropped[reason].Add(1)
		}
	}
}

// checkOutputRoom returns why a PUBLISH of QoS 0 does not fit into the output, or notDropped if it
// fits. Locked.
func (c *conn) checkOutputRoom(size int) dropReason {
	switch {
	case c.io.Pending() == 0:
	case c.io.Pending()+size > c.broker.config.MaxOutputBytes:
		if !c.outputTakesBurst(size) {
			return dropOutputFull
		}
		c.checkBacklog()
	case c.broker.memory.IsShort(memory.DropQoS0):
		return dropMemory
	}
	return notDropped
}

// deliverWithAck sends the message of f to a transient session with QoS 1 or 2. If it has to wait,
// it is copied into the session's queue, or dropped and counted.
func (c *conn) deliverWithAck(f *message.Fanout, d *session.Delivery, live *liveRetained) {
	c.io.Lock()
	defer c.unlockAndReport()
	if c.phase.Load() != phaseServing {
		c.broker.metrics.dropped[dropClosed].Add(1)
		return
	}
	value := c.replacesRetained(live)
	d.Retain, d.Value = d.Retain || value, value
	if c.dropIfForbidden(d.Message) {
		return
	}
	sent := c.trySendNow(d)
	if !sent {
		d.Message = f.Keep()
		sent = c.enqueue(*d)
	}
	switch {
	case sent:
		c.replays.recordLive(live, value)
	case live != nil && session.ContentBytes(d) <= c.accepted.bounds.MaxQueuedBytes: // a larger one never fits
		c.replays.recordMissed(live)
	}
}

// Deliver is part of session.Sink.
func (c *conn) Deliver(entries []session.Delivery) {
	f := message.NewFanout(nil)
	defer f.Free()
	c.io.Lock()
	defer c.unlockAndReport()
	m := &c.broker.metrics
	if c.phase.Load() != phaseServing {
		for i := range entries {
			if entries[i].Seq == 0 { // the other entries stay in their shard
				m.matched.Add(1)
				m.dropped[dropClosed].Add(1)
			}
		}
		return
	}
	out, now := c.ensureOutgoing(), m.clock()
	first := out.session.SentHi() == 0 && out.replayedTo == 0 && out.shardBacklog == nil
	if out.session.InFlight()+len(out.replayed) == 0 {
		c.accepted.lastProgress = transport.Nanos(time.Now())
	}
	for i := range entries {
		d := &entries[i]
		if i == len(entries)-1 && d.Seq != 0 {
			c.recordShardBacklog(d, first, now)
		}
		if d.Report {
			out.reports = append(out.reports, d.Seq)
		}
		switch {
		case d.Seq == 0:
			m.matched.Add(1)
			if c.mustDelay(d) {
				c.delay(*d)
			} else {
				c.sendQoS0(f, d)
			}
		case len(out.held) > 0 || d.Retain && c.subscribing > 0:
			out.holdUntilSuback(d)
		default:
			out.addEntry(d, now)
		}
	}
	c.returnLeftEntries()
	c.sendWaiting()
}

// releaseHeld handles the entries that waited for SUBACK, once no SUBSCRIBE is unanswered.
// Locked.
func (c *conn) releaseHeld() {
	out := c.outgoing
	if out == nil || c.subscribing > 0 || len(out.held) == 0 {
		return
	}
	now := c.broker.metrics.clock()
	for i := range out.held {
		d := &out.held[i]
		d.Age += time.Since(out.heldSince)
		out.extraBytes -= session.ContentBytes(d)
		out.addEntry(d, now)
	}
	out.held = nil
	c.returnLeftEntries()
	c.sendWaiting()
}

// dropIfForbidden reports whether the ACL forbids a delivery to the client, and counts the message
// as dropped if so. Locked.
func (c *conn) dropIfForbidden(m *shoalpb.Message) bool {
	if c.mayReceive(m) {
		return false
	}
	c.broker.metrics.dropped[dropNotAuthorized].Add(1)
	return true
}

// Written is part of transport.User.
func (c *conn) Written() {
	c.extendReplayOutput()
	c.sendWaiting()
	c.unlockAndReport()
}
