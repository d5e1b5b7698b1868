package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/memory"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
)

// This file decides how much may be on its way to a client, and how much may wait for it here.

// windowLink is a session.Link whose shard follows the window of the connection.
type windowLink interface{ SetWindow(window uint16) }

// acknowledged lets the window follow the client, which has just finished some of the messages that it had in
// flight. Locked.
func (c *subscriber) acknowledged(inFlight int) {
	out := c.outgoing
	out.progressed = c.node.metrics.clock()
	out.window.Acknowledged(inFlight-out.session.InFlight(), inFlight, out.progressed)
	c.applyWindow()
}

// widen doubles a full window if the client has asked for more: it may wait for more before it acknowledges any. A
// member of a Shared Subscription gets more only by acknowledging, because others could take its messages. Locked.
func (c *subscriber) widen() bool {
	out := c.outgoing
	if !c.accepted.asksWindow || out.session.InFlight() < int(out.window.Size()) || out.session.NextShared() || !c.mayKeepMore() || !out.window.Double() {
		return false
	}
	c.applyWindow()
	return true
}

// applyWindow gives the session the present window, or the first one if its messages would take too much memory.
// Locked.
func (c *subscriber) applyWindow() {
	out := c.outgoing
	if c.mayKeepMore() {
		out.session.SetWindow(out.window.Size())
	} else {
		out.session.SetWindow(out.window.Least())
	}
}

// mayKeepMore reports whether there is memory for more messages in flight than the first window allows. Locked.
func (c *subscriber) mayKeepMore() bool {
	s := c.outgoing.session
	return s.Bytes()-s.QueuedBytes()-s.Queued()*messageBytes < c.node.burstBytes() && c.node.hasBurstMemory()
}

// hasBurstMemory reports whether a connection may hold more than its usual limits.
func (n *node) hasBurstMemory() bool {
	held := n.ledger[memory.Output].Load() + n.ledger[memory.Queue].Load()
	return held < int64(burstClients*n.burstBytes()) && !n.memory.IsShort(memory.RefuseConnects)
}

// outputTakesBurst reports whether a packet may be added to an output that is above MaxOutputBytes: a client that reads
// is not slow because much has come at once. Locked.
func (c *subscriber) outputTakesBurst(size int) bool {
	stuck := c.io.Stuck.Load()
	return c.node.outputGrows && c.io.Pending()+size <= c.node.burstBytes() && c.node.hasBurstMemory() &&
		(stuck == 0 || time.Since(transport.At(stuck)) < time.Duration(c.node.burstPatience.Load()))
}

// queueTakesBurst is the same for the full queue of a transient session, whose client acknowledges. A queue that blocks
// takes what comes until its publishers wait. Locked.
func (c *subscriber) queueTakesBurst(d *session.Delivery) bool {
	takes := c.accepted.blocks() || c.accepted.bounds.QueueGrows && c.node.metrics.clock()-c.outgoing.progressed < time.Duration(c.node.burstPatience.Load())
	return takes && c.outgoing.session.Bytes()+session.ContentBytes(d) <= c.node.burstBytes() && c.node.hasBurstMemory()
}
