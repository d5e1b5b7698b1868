package broker

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
)

// held is a packet in the line. It owns its memory.
type held struct {
	header packet.Header
	body   []byte
	// id is the Packet Identifier of a PUBLISH of QoS 2, else 0.
	id uint16
}

// line holds the packets that wait. It is guarded by the connection's lock.
type line struct {
	packets []held
	bytes   int
	// ids counts the packets by their id, without those that have none. There may be tens of thousands.
	ids    map[uint16]int
	worker worker
	// worked: a goroutine is working through the line.
	worked bool
	// late: DISCONNECT does not wait any more.
	late bool
	// over, if not nil, is closed when the line ends.
	over chan struct{}
}

// worker handles the packets of a line, which it gets from flow.next, until one has to wait.
type worker interface{ handleLine() }

// isOrdered reports whether packets of this type may have to wait for earlier ones.
func isOrdered(t packet.Type) bool {
	switch t {
	case packet.TypePublish, packet.TypeSubscribe, packet.TypeUnsubscribe, packet.TypeDisconnect, packet.TypePubrel:
		return true
	}
	return false
}

// holdBack puts a packet into the line if it must wait, and reports whether it did. w handles
// the packet later. Only the reader calls holdBack.
func (c *flow) holdBack(h packet.Header, body []byte, w worker) bool {
	if c.waits.Load() == 0 && (h.Type == packet.TypePubrel || h.Type == packet.TypePublish && !c.countsExchanges(h) && !c.mayBeBlocked(h)) {
		return false
	}
	c.io.Lock()
	defer c.unlock()
	p := held{header: h, body: body}
	if h.Type == packet.TypePublish && h.Flags>>1&3 == 2 {
		p.id = publishID(body)
	}
	switch {
	case h.Type == packet.TypePubrel:
		if !c.isHeld(pubrelID(body)) {
			return false
		}
	case c.line == nil && c.mayHandle(&p):
		return false
	}
	p.body = append([]byte(nil), body...)
	if c.line == nil {
		c.line = &line{worker: w, ids: make(map[uint16]int)}
		c.waits.Add(1)
	}
	c.line.packets = append(c.line.packets, p)
	if p.id != 0 {
		c.line.ids[p.id]++
	}
	c.line.bytes += len(body) + askedBytes
	c.work() // the packet that it waits for may be finished by now
	c.bound()
	return true
}

// bound stops reading while the line is full. If its first packet waits until the client completes
// an exchange, reading goes on, because the client may have sent its PUBRELs behind thousands of
// messages. The connection ends when these take more than unanswered messages may. Locked.
func (c *flow) bound() {
	l := c.line
	waits := !l.worked && c.awaitsPubrel(&l.packets[0])
	switch {
	case waits && l.bytes > max(c.node.config.MaxUnfinishedBytes, maxLineBytes):
		c.endLocked(ending{code: packet.CodeQuotaExceeded, farewell: true, why: "too many messages wait until earlier ones are completed with PUBREL"})
		c.dropLocked()
	case waits && c.io.Paused()&pauseLine != 0: // perhaps since the line was longer
		c.resume(pauseLine)
	case !waits && l.bytes > maxLineBytes && c.phase.Load() < closing:
		c.io.Pause(pauseLine)
	}
}

// publishID returns the Packet Identifier of the body of a PUBLISH of QoS 2, 0
// if there is none.
func publishID(body []byte) uint16 {
	if len(body) < 2 {
		return 0
	}
	return pubrelID(body[min(len(body), 2+int(binary.BigEndian.Uint16(body))):])
}

// pubrelID returns the Packet Identifier at the beginning of a body.
func pubrelID(body []byte) uint16 {
	if len(body) < 2 {
		return 0
	}
	return binary.BigEndian.Uint16(body)
}

// isHeld reports whether a PUBLISH of QoS 2 waits in the line: its PUBREL must not overtake
// it. Locked.
func (c *flow) isHeld(id uint16) bool { return c.line != nil && c.line.ids[id] > 0 }

// work starts a goroutine that works through the line, if the first packet may be handled
// now. It is called whenever something ends that a packet may have waited for. Locked.
func (c *flow) work() {
	if c.line == nil || c.line.worked || len(c.line.packets) == 0 || !c.mayWork() {
		return
	}
	c.line.worked = true
	c.io.Spawn(c.line.worker.handleLine)
}

// mayWork reports whether the first packet of the line may be handled now. After the
// connection has ended, pauses no longer count: the packets that are left are bounded.
// Locked.
func (c *flow) mayWork() bool {
	return c.mayHandle(&c.line.packets[0]) && (c.io.Paused()&pauseWork == 0 || c.phase.Load() >= closing)
}

// next removes the first packet from the line if it may be handled. Otherwise it ends the
// worker's run.
func (c *flow) next() (p held, ok bool) {
	c.io.Lock()
	defer c.unlock()
	l := c.line
	switch {
	case len(l.packets) == 0:
		c.endLine()
	case !c.mayWork():
		l.worked = false
		c.bound()
	default:
		p, ok = l.packets[0], true
		l.packets[0] = held{}
		l.packets = l.packets[1:]
		l.bytes -= len(p.body) + askedBytes
		if l.ids[p.id]--; l.ids[p.id] <= 0 {
			delete(l.ids, p.id)
		}
		if c.io.Paused()&pauseLine != 0 && l.bytes <= maxLineBytes/2 {
			c.resume(pauseLine)
		}
	}
	return p, ok
}

// hasDisconnect reports whether a DISCONNECT waits in the line. Locked.
func (c *flow) hasDisconnect() bool {
	return c.line != nil && slices.ContainsFunc(c.line.packets, isDisconnect)
}

// endLine removes the empty line: from now on the reader handles packets again. Locked.
func (c *flow) endLine() {
	if c.line.over != nil {
		close(c.line.over)
	}
	c.line = nil
	c.waits.Add(-1)
}

// drop discards the packets in the line, because after an error of the client they must not take
// effect.
func (c *flow) drop() {
	c.io.Lock()
	defer c.unlock()
	c.dropLocked()
}

func (c *flow) dropLocked() {
	if c.line == nil {
		return
	}
	c.line.discard(c.node)
	if !c.line.worked {
		c.endLine()
	}
}

// discard empties the line, and counts its messages as refused.
func (l *line) discard(n *node) {
	for i := range l.packets {
		if l.packets[i].header.Type == packet.TypePublish {
			n.metrics.publishRefused[refusedEnded].Add(1)
		}
	}
	l.packets, l.bytes, l.ids = nil, 0, make(map[uint16]int)
}

// giveUp discards the packets in the line, because what they wait for does not come, or this node has lost
// its lease. A DISCONNECT among them takes effect now: it decides about the Will and the session. The
// connection must have ended.
func (c *flow) giveUp() {
	c.io.Lock()
	defer c.unlock()
	if c.line == nil {
		return
	}
	i := slices.IndexFunc(c.line.packets, isDisconnect)
	if i < 0 {
		c.dropLocked()
		return
	}
	last := c.line.packets[i]
	c.line.discard(c.node)
	c.line.packets, c.line.bytes, c.line.late = []held{last}, len(last.body)+askedBytes, true
	c.work()
}

func isDisconnect(p held) bool { return p.header.Type == packet.TypeDisconnect }

// settle waits until the packets from the client are handled, at most for lineTime. Only then
// the session is closed or detached.
func (c *flow) settle() {
	c.io.Lock()
	if c.line == nil {
		c.io.Unlock()
		return
	}
	over := make(chan struct{})
	c.line.over = over
	c.unlock()
	late := time.NewTimer(lineTime)
	defer late.Stop()
	select {
	case <-over:
	case <-late.C:
		c.giveUp()
		late.Reset(lineTime)
		select {
		case <-over: // DISCONNECT, if there is one, has taken effect
		case <-late.C:
		}
	}
}
