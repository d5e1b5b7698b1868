package broker

import (
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets messages of QoS 1 and 2 wait in their connection's line while a subscriber's queue is full, if the
// policy is to block. The client's acknowledgements and PINGREQs overtake them.

// blocks reports whether the client's full queue lets publishers wait.
func (a *accepted) blocks() bool {
	return a.bounds.Queue.GetPolicy() == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
}

// isBlocking reports whether publishers have to wait for the full queue of a transient session. Locked.
func (c *subscriber) isBlocking() bool {
	if !c.accepted.blocks() || c.outgoing == nil {
		return false
	}
	s, limits := c.outgoing.session, c.accepted.bounds
	return s.Queued() >= limits.MaxQueuedMessages || s.QueuedBytes() >= limits.MaxQueuedBytes
}

// mayBeBlocked reports whether isBlocked has to look at a PUBLISH. It needs no lock.
func (c *flow) mayBeBlocked(h packet.Header) bool {
	return h.Flags>>1&3 > 0 && c.node.slowdowns.matcher.Load().BlocksAny()
}

// isBlocked reports whether a PUBLISH has to wait for a full queue. Then slowdowns calls work when it may go on.
// Nobody handles a packet of the client meanwhile. Locked.
//
// A client whose line is full is not read, so its acknowledgements cannot empty its own queue. If that blocks others, they
// might wait for each other for ever. So its messages pass, and the queues take them.
func (c *flow) isBlocked(p *held) bool {
	if !c.mayBeBlocked(p.header) {
		return false
	}
	var publish packet.Publish
	if publish.Decode(p.header, p.body, c.format.version) != nil {
		return false // handlePublish refuses it
	}
	name := string(publish.Topic)
	if name == "" && c.names != nil {
		name = c.names.aliases.Name(publish.TopicAlias)
	}
	m := c.node.slowdowns.matcher.Load()
	full := m.BlockedBy(name)
	if full == "" || c.io.Paused()&pauseLine != 0 && m.IsBlocking(c.accepted.client) {
		return false
	}
	if !c.blocked && c.phase.Load() == serving {
		c.blocked = true
		c.node.slowdowns.block(c.conn, name, full)
	}
	return true
}
