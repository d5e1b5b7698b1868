package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/event"
	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/internal/memory"
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file joins a connection to its delivery.Sender: turn tells the Sender how things are, and unlock does what the
// Sender has decided.

// turn returns the access to the Sender. It is valid until unlock. Locked.
func (c *conn) turn() *delivery.Turn {
	env := delivery.Env{Now: c.broker.metrics.clock()}
	c.describeWire(&env.Wire)
	c.describeBurst(&env.Burst)
	if a := c.accepted; a != nil {
		a.describe(&env.Client)
		env.Subscribing, env.ReadsHistory, env.Traced = c.subscribing > 0, len(c.historyReaders()) > 0, c.broker.config.Tracer != nil
		env.ResumedAt, env.HasSubscribed = c.resumedAt(env.Now), c.hasSubscribed
		env.ExpiresRepeats = a.durable && c.broker.config.ExpireInFlight
	}
	return c.sender.Begin(&env)
}

// describeWire fills in all of a zero Wire but its Burst. Locked.
func (c *conn) describeWire(w *delivery.Wire) {
	b := c.broker
	w.Out, w.Payloads, w.MaxOutputBytes = &c.io, b.payloads, b.config.MaxOutputBytes
	if c.accepted == nil {
		return
	}
	w.Permissions, w.Version, w.MaxPacketBytes = c.deliveryPermissions(), c.format.version, c.format.maxPacket
	w.Namespace = c.accepted.namespace
	w.Serving, w.Gated = c.phase.Load() == phaseServing, c.gate != nil && !c.gate.proof.IsOpen()
	w.ShortOfMemory, w.Watched = b.memory.IsShort(memory.DropQoS0), b.hasEventWatchers()
}

// deliveryPermissions returns nil if the client may receive everything.
func (c *conn) deliveryPermissions() delivery.Permissions {
	if p := c.permissions.Load(); p != nil {
		return *p
	}
	return nil
}

func (a *connectResult) describe(c *delivery.Client) {
	limits := a.bounds.Load().Limits
	c.ID, c.Durable, c.ConnectedAt, c.SentHi, c.RestoredSeq = a.clientID, a.durable, a.connectedAt, a.sentHi, a.restoredSeq
	c.MaxQueuedMessages, c.MaxQueuedBytes, c.Policy = limits.MaxQueuedMessages, limits.MaxQueuedBytes, limits.Queue.GetPolicy()
	c.MessagesUnset, c.BytesUnset = limits.MessagesUnset, limits.BytesUnset
	if a.durable {
		c.ShardQueue = limits.Queue
	}
	c.InitialWindow, c.MaxWindow, c.WindowRequested = a.initialWindow, a.maxWindow, a.windowRequested
	c.WindowBeginsSmall = !a.windowRequested && limits.WindowGrows && !a.bridge
}

// unlock is the only way to release the lock. It reports the connection's memory to the ledger. If the Sender was used,
// it also does what that has decided, which includes calls of the Link and the Cluster after the lock is released.
func (c *conn) unlock() {
	if !c.io.Freed() { // afterwards Released has closed the account
		queue, sends := c.sender.Bytes()
		c.account.Report(&c.broker.ledger, memory.Incoming, c.unansweredBytes())
		c.account.Report(&c.broker.ledger, memory.Queue, queue)
		c.account.Report(&c.broker.ledger, memory.Replays, sends)
	}
	r := c.sender.End()
	if r != nil {
		c.count(&r.Counts)
		c.observe(r.Notes)
		c.schedule(r)
	}
	c.io.Unlock()
	if r != nil {
		c.callCluster(r)
		r.Free()
	}
}

// count adds to the metrics. Locked.
func (c *conn) count(n *delivery.Counts) {
	m := &c.broker.metrics
	for qos, packets := range n.Delivered {
		if packets > 0 {
			c.countDelivered(uint8(qos), packets)
		}
	}
	if packets := n.Delivered[0] + n.Delivered[1] + n.Delivered[2]; packets > 0 {
		c.countForTenant(packets, n.PayloadBytes)
	}
	if n.Redelivered > 0 {
		m.redelivered.Add(uint64(n.Redelivered))
	}
	if n.Pubrels > 0 {
		m.packetsSent[packet.TypePubrel].Add(uint64(n.Pubrels))
	}
	if n.Matched > 0 {
		m.matched.Add(uint64(n.Matched))
	}
	if n.Queued != 0 {
		m.queued.Add(int64(n.Queued))
	}
	if n.HasDrops {
		m.dropped.add(&n.Dropped)
		m.droppedInShards.add(&n.DroppedInShard)
		if lost := n.Dropped[delivery.TooFarBehind]; lost > 0 {
			c.reportTooFarBehind(int(lost))
		}
	}
	c.addMemory(memory.Aliases, n.AliasBytes)
}

// countDelivered counts PUBLISH packets that are in the output. Locked.
func (c *conn) countDelivered(qos uint8, packets int) {
	c.broker.metrics.delivered[qos].Add(uint64(packets))
	c.activity.delivered += uint32(packets)
	c.wasPrompted = true
}

// countForTenant adds such packets to the usage of the client's tenant.
func (c *conn) countForTenant(packets, payloadBytes int) {
	if c.accepted.namespace == nil {
		return
	}
	if t := c.accepted.bounds.Load().Tenant(); t != nil {
		t.CountSent(packets, payloadBytes)
	}
}

// WasPrompted implements session.Sink.
func (c *conn) WasPrompted() (was bool) {
	c.io.Lock()
	defer c.unlock()
	was, c.wasPrompted = c.wasPrompted, false
	return was
}

// observe gives notes to the latency metrics, the Tracer, the events and the log. Locked.
func (c *conn) observe(notes []delivery.Note) {
	b := c.broker
	for i := range notes {
		switch n := &notes[i]; n.Kind {
		case delivery.NoteSent:
			if n.IsTimed {
				b.metrics.observeDelivery(n.Message, n.QoS, n.Waited)
			}
			c.traceDelivery(n.Message, n.QoS, n.Waited)
			fallthrough
		case delivery.NoteQoS0Entry:
			if b.hasEventWatchers() {
				c.recordSent(n.Message, n.QoS, n.ID, n.Dup)
			}
		case delivery.NoteAck:
			c.recordAck(n)
		case delivery.NoteLost:
			b.reportLoss(c.accepted.clientID, n.Message, n.Reason)
			if n.Reason == delivery.Refused && !c.accepted.durable {
				b.refusals.add(c.accepted.clientID, time.Now())
			}
		case delivery.NoteForbidden:
			if b.lossLogGate.allow(b.metrics.clock(), lossLogInterval) {
				b.log.Warn("a persistent session loses messages: the access rules forbid them", "client", c.accepted.clientID, "topic", access.Logged(n.Message.Topic),
					"remedy", "allow the topic (shoal rule check), or let the client subscribe only to what it may read")
			}
		}
	}
}

// traceDelivery tells the Tracer, if there is one, that a message was put into the output. Locked.
func (c *conn) traceDelivery(m *shoalpb.Message, qos uint8, waited time.Duration) {
	if tracer := c.broker.config.Tracer; tracer != nil {
		tracer.Deliver(event.TracedMessage{Topic: m.Topic, Properties: m.Properties, Bytes: len(m.Payload), QoS: qos, Client: c.accepted.clientID}, waited)
	}
}

// schedule starts and wakes the timers and goroutines that the Sender needs. Locked.
func (c *conn) schedule(r *delivery.Ready) {
	for _, at := range r.Wake {
		time.AfterFunc(at-c.broker.metrics.clock(), c.tick)
	}
	if r.MissedValue {
		c.gate.hasMissed.Store(true)
	}
	if r.Gated {
		c.retryGateLater()
	}
	if r.Backlog {
		c.trackBacklog()
	}
	if r.Blocks && !c.isBlocking {
		c.isBlocking = true
		c.broker.slowdowns.sampleSoon()
	}
	if r.QueueHoldChanged {
		c.followQueueHold()
	}
	if r.AwaitsAnswer {
		c.askForQueue()
	}
	if r.HistoryRoom {
		c.wakeHistoryReaders()
	}
	for _, p := range r.Prefetched {
		c.endPrefetch(p.Waiter.(*prefetch), p.Messages)
	}
}

func (c *conn) tick() {
	c.io.Lock()
	defer c.unlock()
	c.turn().Tick()
}

// callCluster makes the calls that r asks for. The caller must not hold the lock.
func (c *conn) callCluster(r *delivery.Ready) {
	for _, f := range r.Finished {
		c.reportFinished(f)
	}
	if r.Sent > 0 {
		c.accepted.link.Sent(r.Sent)
	}
	if r.Window > 0 {
		c.accepted.link.SetWindow(r.Window)
	}
	if r.ShareWindow > 0 {
		c.accepted.link.SetShareWindow(r.ShareWindow)
	}
	if r.Awaits > 0 {
		c.accepted.link.AskAbsent(r.Awaits, c.entryIsAbsent)
	}
	if r.LoanChanged {
		c.accepted.link.SetLoan(r.Loan)
	}
	if r.TooManyValues {
		c.disconnect(packet.CodeQuotaExceeded, "the client reads too slowly: the retained messages of too many topics wait for it")
	}
	if r.Overflows {
		c.close(tooFarBehind(reasonQueueOverflows))
	}
	if r.Read != nil {
		c.readRetained(r.Read)
	}
	for _, seq := range r.Release {
		c.accepted.link.Release(seq, func(err error) { c.releaseDone(seq, err) })
	}
}

// reportFinished reports a finished delivery to the Link, or to the Cluster if another member is to
// get it.
func (c *conn) reportFinished(f delivery.Finished) {
	switch link := c.accepted.link; {
	case f.PassOn != nil && c.accepted.durable && f.IsDenied:
		link.PassOn(f.PassOn, func() bool {
			p := c.permissions.Load()
			return p == nil || (*p).Receive(f.PassOn.Message.Topic)
		})
	case f.PassOn != nil && c.accepted.durable:
		link.PassOn(f.PassOn, nil)
	case f.PassOn != nil:
		c.passOn(f.PassOn)
	case f.Lost == delivery.Expired:
		link.Expired(f.Seq)
	case f.Lost == delivery.NotAuthorized:
		link.Denied(f.Seq)
	case f.Lost == delivery.TooLarge:
		link.TooLarge(f.Seq)
	case f.Lost == delivery.Refused:
		link.Refused(f.Seq)
	default:
		link.Ack(f.Seq)
	}
}

// releaseDone handles the Link's answer for a PUBREC.
func (c *conn) releaseDone(seq uint64, err error) {
	c.io.Lock()
	defer c.unlock()
	switch {
	case c.phase.Load() != phaseServing:
	case err != nil:
		c.closeOnClusterError(err)
	default:
		c.turn().Released(seq)
	}
}

func (c *conn) entryIsAbsent(seq uint64) {
	c.io.Lock()
	defer c.unlock()
	if c.phase.Load() == phaseServing {
		c.turn().Absent(seq)
	}
}
