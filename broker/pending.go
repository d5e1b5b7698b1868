package broker

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// pendingPacket is a packet that has to wait for earlier ones. It owns its memory.
type pendingPacket struct {
	header packet.Header
	body   []byte
	// id is the Packet Identifier of a PUBLISH of QoS 2, else 0.
	id uint16
	// isAsked: lookAhead has been here.
	isAsked bool
}

// pendingPackets is the queue of a connection's pending packets: see order.go. The connection's
// lock guards it.
type pendingPackets struct {
	packets []pendingPacket
	bytes   int
	// ids counts the packets by their id, without those that have none. There may be tens of
	// thousands.
	ids map[uint16]int
	// running: a goroutine is in handlePending.
	running bool
	// overdue: DISCONNECT does not wait any more.
	overdue bool
	// hasExcess: the client has gone beyond its Receive Maximum since this queue began.
	hasExcess bool
	// isRetryDue: the packets wait for the Cluster, and a timer will try them again.
	isRetryDue bool
	// done, if not nil, is closed by removePending.
	done chan struct{}
}

// isOrdered reports whether packets of this type may have to wait for earlier ones.
func isOrdered(t packet.Type) bool {
	switch t {
	case packet.TypePublish, packet.TypeSubscribe, packet.TypeUnsubscribe, packet.TypeDisconnect, packet.TypePubrel:
		return true
	}
	return false
}

// queueIfMustWait makes a packet pending if it must wait, and reports whether it did. Only the
// reader calls it.
func (c *conn) queueIfMustWait(s *scratch, h packet.Header, body []byte) bool {
	if c.barriers.Load() == 0 && (h.Type == packet.TypePubrel || h.Type == packet.TypePublish && c.service == nil && !c.mayBeExcess(h) && !c.isGated() && !s.isPaused(c.broker)) {
		return false
	}
	c.io.Lock()
	defer c.unlock()
	p := pendingPacket{header: h, body: body}
	if h.Type == packet.TypePublish && h.Flags>>1&3 == 2 {
		p.id = publishID(body)
	}
	switch {
	case h.Type == packet.TypePubrel:
		if !c.isPublishPending(leadingPacketID(body)) {
			return false
		}
	case c.pending == nil && c.mayHandle(&p) && !c.mayNameHistory(h, body):
		return false
	}
	p.body = append([]byte(nil), body...)
	if c.pending == nil {
		c.sendBatchedAcks(&s.acksOut) // before another goroutine answers later messages
		c.pending = &pendingPackets{ids: make(map[uint16]int)}
		c.barriers.Add(1)
	}
	c.pending.packets = append(c.pending.packets, p)
	if p.id != 0 {
		c.pending.ids[p.id]++
	}
	c.pending.bytes += len(body) + requestOverheadBytes
	c.resumePending() // the packet that it waits for may be finished by now
	c.limitPending()
	return true
}

// limitPending stops reading while the pending packets exceed pendingLimit. But if the first one
// waits until the client completes a QoS 2 exchange, reading continues, because the PUBRELs may be
// behind thousands of messages. Then the connection ends when the packets exceed readAheadBytes.
// Locked.
func (c *conn) limitPending() {
	l := c.pending
	isExcess := !l.running && c.isExcess(&l.packets[0])
	l.hasExcess = l.hasExcess || isExcess && c.format.version == packet.V5
	waits := isExcess && c.awaitsPubrel()
	isTooMuch := l.bytes > c.pendingLimit() || c.awaitsRoom && c.hasTooMuchWaiting()
	switch {
	case waits && l.bytes > c.broker.readAheadBytes():
		c.closeForExcess()
		c.dropPendingLocked()
	case c.io.Paused()&pausePending != 0 && (waits || c.awaitsRoom && !isTooMuch): // the queue was longer before, or the budget smaller
		c.resume(pausePending)
	case !waits && isTooMuch && c.phase.Load() < phaseClosing:
		if c.io.Pause(pausePending); c.service != nil {
			c.expectLongWait()
		}
	}
}

// pendingLimit returns above how many bytes of pending packets the client is not read. A publisher that waits for room, may wait
// for a service, or is beyond its Receive Maximum, may have more, because its PINGREQ and its acknowledgements are behind them. Locked.
func (c *conn) pendingLimit() int {
	switch hasExcess := c.pending.hasExcess; {
	case !hasExcess && !c.awaitsRoom && c.service == nil, !c.broker.hasBurstMemory():
		return maxPendingBytes
	case hasExcess && c.sender.HasUnfinished(): // its own queue would overflow without them
		return c.broker.readAheadBytes()
	}
	return max(c.broker.config.MaxUnfinishedBytes, maxPendingBytes)
}

// publishID returns the Packet Identifier of the body of a PUBLISH of QoS 2, 0
// if there is none.
func publishID(body []byte) uint16 {
	if len(body) < 2 {
		return 0
	}
	return leadingPacketID(body[min(len(body), 2+int(binary.BigEndian.Uint16(body))):])
}

// leadingPacketID returns the Packet Identifier at the beginning of a body.
func leadingPacketID(body []byte) uint16 {
	if len(body) < 2 {
		return 0
	}
	return binary.BigEndian.Uint16(body)
}

// isPublishPending reports whether a PUBLISH of QoS 2 is pending: its PUBREL must not overtake it.
// Locked.
func (c *conn) isPublishPending(id uint16) bool { return c.pending != nil && c.pending.ids[id] > 0 }

// resumePending starts handlePending if the first pending packet may be handled now. It is called
// whenever something ends that a packet may have waited for. Locked.
func (c *conn) resumePending() {
	if c.pending == nil || c.pending.running || len(c.pending.packets) == 0 || !c.mayHandleFirstPending() {
		return
	}
	c.pending.running = true
	c.io.Spawn(c.handlePending)
}

// mayHandleFirstPending reports whether the first pending packet may be handled now. After the
// connection has ended, pauses no longer count, because no more packets are added. Locked.
func (c *conn) mayHandleFirstPending() bool {
	return c.mayHandle(&c.pending.packets[0]) && (c.io.Paused()&handlingPauses == 0 || c.phase.Load() >= phaseClosing)
}

// nextPending removes and returns the first pending packet if it may be handled. Otherwise the
// caller must stop.
func (c *conn) nextPending() (p pendingPacket, ok bool) {
	c.io.Lock()
	defer c.unlock()
	l := c.pending
	switch {
	case len(l.packets) == 0:
		c.removePending()
	case !c.mayHandleFirstPending():
		l.running = false
		c.limitPending()
	default:
		p, ok = l.packets[0], true
		l.packets[0] = pendingPacket{}
		l.packets = l.packets[1:]
		l.bytes -= len(p.body) + requestOverheadBytes
		if l.ids[p.id]--; l.ids[p.id] <= 0 {
			delete(l.ids, p.id)
		}
		if c.io.Paused()&pausePending != 0 && l.bytes <= c.pendingLimit()/2 {
			c.resume(pausePending)
		}
	}
	return p, ok
}

// hasPendingDisconnect reports whether a DISCONNECT is pending. Locked.
func (c *conn) hasPendingDisconnect() bool {
	return c.pending != nil && slices.ContainsFunc(c.pending.packets, isDisconnect)
}

// removePending removes the empty queue: from now on the reader handles packets again. Locked.
func (c *conn) removePending() {
	if c.pending.done != nil {
		close(c.pending.done)
	}
	c.pending = nil
	c.barriers.Add(-1)
}

// dropPending discards the pending packets, because they must not take effect after an error of the
// client.
func (c *conn) dropPending() {
	c.io.Lock()
	defer c.unlock()
	c.dropPendingLocked()
}

func (c *conn) dropPendingLocked() {
	if c.pending == nil {
		return
	}
	c.discardPending()
	if !c.pending.running {
		c.removePending()
	}
}

// discardPending empties the queue of a connection that ends. Locked.
func (c *conn) discardPending() {
	if c.pending.discard(&c.broker.metrics); c.service != nil {
		c.service.hasDiscarded = true
	}
}

// discard empties the queue, and counts its messages as refused.
func (l *pendingPackets) discard(m *metrics) {
	for i := range l.packets {
		if l.packets[i].header.Type == packet.TypePublish {
			m.publishRefused[refusedEnded].Add(1)
		}
	}
	l.packets, l.bytes, l.ids = nil, 0, make(map[uint16]int)
}

// abandonPending discards the pending packets, because they have waited too long or this node has
// lost its lease. A DISCONNECT among them takes effect now, because it decides about the Will and
// the session. The connection must have ended.
func (c *conn) abandonPending() {
	c.io.Lock()
	defer c.unlock()
	if c.pending == nil {
		return
	}
	i := slices.IndexFunc(c.pending.packets, isDisconnect)
	if i < 0 {
		c.dropPendingLocked()
		return
	}
	last := c.pending.packets[i]
	c.discardPending()
	c.pending.packets, c.pending.bytes, c.pending.overdue = []pendingPacket{last}, len(last.body)+requestOverheadBytes, true
	c.resumePending()
}

func isDisconnect(p pendingPacket) bool { return p.header.Type == packet.TypeDisconnect }

// awaitPending waits until the pending packets are handled, and abandons them after pendingTimeout.
// The session must not be closed or detached before it returns.
func (c *conn) awaitPending() {
	c.io.Lock()
	if c.pending == nil {
		c.unlock()
		return
	}
	done := make(chan struct{})
	c.pending.done = done
	c.unlock()
	timeout := time.NewTimer(pendingTimeout)
	defer timeout.Stop()
	for isAbandoned := false; ; timeout.Reset(pendingTimeout) {
		select {
		case <-done: // DISCONNECT, if there is one, has taken effect
			return
		case <-timeout.C:
		}
		if isAbandoned {
			return
		}
		if isAbandoned = !c.broker.isPaused(); isAbandoned { // a pause that lasts ends with Lost
			c.abandonPending()
		}
	}
}

// handlePending handles pending packets until none is left, or the first one has to wait.
func (c *conn) handlePending() {
	s := &scratch{isPending: true}
	c.broker.hub.Enter()
	defer c.broker.hub.Leave()
	for {
		c.finishBatch(s) // first, because the reader continues as soon as nothing is pending
		p, ok := c.nextPending()
		if !ok {
			return
		}
		if err := c.handleServing(s, p.header, p.body); err != nil {
			c.finishBatch(s)
			c.refuse(err)
			c.dropPending()
		}
	}
}
