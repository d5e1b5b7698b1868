package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// This file decides how many messages may be in flight to a client, and how much may wait for it on
// this node.

// windowLink is a session.Link whose shard follows the window of the connection.
type windowLink interface{ SetWindow(window uint16) }

// adaptWindow adapts the window after the client has acknowledged messages. inFlight is how many
// were in flight before. Locked.
func (c *conn) adaptWindow(inFlight int) {
	out := c.outgoing
	out.lastProgress = c.broker.metrics.clock()
	out.window.Acknowledged(inFlight-out.session.InFlight(), inFlight, out.lastProgress)
	c.applyWindow()
}

// widenWindow doubles a full window if the client has asked for a larger one: it may wait for a
// whole batch before it acknowledges any. Other clients get that only after a silence. Locked.
func (c *conn) widenWindow() bool {
	out := c.outgoing
	switch {
	case out.probe != nil || !c.mayWiden():
		return false
	case !c.accepted.windowRequested:
		out.probe = time.AfterFunc(flowcontrol.ProbeInterval, c.probeWindow)
		return false
	}
	out.window.Double()
	c.applyWindow()
	return true
}

// mayWiden reports whether the window is full and may grow without acknowledgements. Beyond the initial
// window it does so only in MQTT 5, where every client has a Receive Maximum, and not for a member of a
// Shared Subscription, because others could take its messages. Locked.
func (c *conn) mayWiden() bool {
	out, a := c.outgoing, c.accepted
	size := out.window.Size()
	if out.session.Queued() == 0 || out.session.InFlight() < int(size) || size == a.maxWindow {
		return false
	}
	return size < a.initialWindow || c.format.version == packet.V5 && !out.session.NextShared() && c.hasMemoryForWindow()
}

// probeWindow tries a larger window if the client seems to wait for more messages.
func (c *conn) probeWindow() {
	c.io.Lock()
	defer c.unlockAndReport()
	out := c.outgoing
	if out == nil || c.phase.Load() != phaseServing {
		return
	}
	if out.probe = nil; c.mayWiden() && out.session.Owed() == out.session.InFlight() {
		out.window.Probe(c.broker.metrics.clock())
		c.applyWindow()
	}
	c.sendWaiting()
}

// applyWindow gives the session the present window, or the initial one if its messages would take
// too much memory. Locked.
func (c *conn) applyWindow() {
	out := c.outgoing
	if c.hasMemoryForWindow() {
		out.session.SetWindow(out.window.Size())
	} else {
		out.session.SetWindow(out.window.Least())
	}
}

// hasMemoryForWindow reports whether there is memory for more messages in flight than the initial
// window allows. Locked.
func (c *conn) hasMemoryForWindow() bool {
	s := c.outgoing.session
	return s.Bytes()-s.QueuedBytes()-s.Queued()*messageOverheadBytes < c.broker.burstBytes() && c.broker.hasBurstMemory()
}

// hasBurstMemory reports whether a connection may hold more than its usual limits.
func (b *Broker) hasBurstMemory() bool {
	held := b.ledger[memory.Output].Load() + b.ledger[memory.Queue].Load()
	return held < int64(burstClients*b.burstBytes()) && !b.memory.IsShort(memory.RefuseConnects)
}

// outputTakesBurst reports whether a packet may be added to an output that is above MaxOutputBytes.
// A client that keeps reading is not slow, even if many messages come at once. Locked.
func (c *conn) outputTakesBurst(size int) bool {
	stuck := c.io.Stuck.Load()
	return c.broker.outputGrows && c.io.Pending()+size <= c.broker.burstBytes() && c.broker.hasBurstMemory() &&
		(stuck == 0 || time.Since(transport.At(stuck)) < time.Duration(c.broker.burstStallTimeout.Load()))
}

// queueTakesBurst is outputTakesBurst for the full queue of a transient session whose client keeps
// acknowledging. With the policy block, the queue also takes the messages that arrive before their
// publishers are blocked. Locked.
func (c *conn) queueTakesBurst(d *session.Delivery) bool {
	takes := c.accepted.blocksPublishers() || c.accepted.bounds.QueueGrows && c.broker.metrics.clock()-c.outgoing.lastProgress < time.Duration(c.broker.burstStallTimeout.Load())
	return takes && c.outgoing.session.Bytes()+session.ContentBytes(d) <= c.broker.burstBytes() && c.broker.hasBurstMemory()
}
