package broker

import (
	"github.com/shoalmq/shoal/broker/packet"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file implements the queue policy block: messages of QoS 1 and 2 stay pending in the
// publisher's connection while a subscriber's queue is full. The publisher's acknowledgements and
// PINGREQs overtake them.

// blocksPublishers reports whether publishers have to wait when the client's queue is full.
func (a *connectResult) blocksPublishers() bool {
	return a.bounds.Queue.GetPolicy() == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
}

// isBlocking reports whether publishers have to wait for the full queue of a transient session.
// Locked.
func (c *conn) isBlocking() bool {
	if !c.accepted.blocksPublishers() || c.outgoing == nil {
		return false
	}
	s, limits := c.outgoing.session, c.accepted.bounds
	return s.Queued() >= limits.MaxQueuedMessages || s.QueuedBytes() >= limits.MaxQueuedBytes
}

// mayBeBlocked reports whether isBlocked has to look at a PUBLISH. It needs no lock.
func (c *conn) mayBeBlocked(h packet.Header) bool {
	return h.Flags>>1&3 > 0 && c.broker.slowdowns.matcher.Load().BlocksAny()
}

// isBlocked reports whether a PUBLISH has to wait for a full queue. If so, slowdowns calls
// resumePending when it may continue. No packet handler may be running, except the caller. Locked.
//
// A client with too many pending packets is not read, so its acknowledgements cannot empty its own
// queue. If that queue blocks others, they might wait for each other for ever. So the messages of
// such a client pass, and the queues take them.
func (c *conn) isBlocked(p *pendingPacket) bool {
	if !c.mayBeBlocked(p.header) {
		return false
	}
	var publish packet.Publish
	if publish.Decode(p.header, p.body, c.format.version) != nil {
		return false // handlePublish refuses it
	}
	name := string(publish.Topic)
	if name == "" && c.topicNames != nil {
		name = c.topicNames.aliases.Name(publish.TopicAlias)
	}
	m := c.broker.slowdowns.matcher.Load()
	full := m.BlockedBy(name)
	if full == "" || c.io.Paused()&pausePending != 0 && m.IsBlocking(c.accepted.clientID) {
		return false
	}
	if !c.blockedByQueue && c.phase.Load() == phaseServing {
		c.blockedByQueue = true
		c.broker.slowdowns.block(c, name, full)
	}
	return true
}
