package delivery

import (
	"math"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file bounds the queue of a transient session with the policy auto. Only a limit that somebody has set drops
// messages. Beyond a default limit the queue is oversized: it takes memory for bursts, and if that is full, the holder
// ends the connection. So a connection that stays has no gap.

func (c *Client) isAuto() bool {
	return c.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT || c.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_AUTO
}

// dropsOldest reports whether a queue that is at its dropLimits makes room for a new message.
func (c *Client) dropsOldest() bool {
	return c.isAuto() || c.Policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST
}

// queueGrows reports whether a burst may exceed the limits under every policy, because nobody has set one.
func (c *Client) queueGrows() bool { return c.MessagesUnset && c.BytesUnset }

// dropLimits returns the limits at which the queue drops messages, unless it takes a burst or a loan.
func (c *Client) dropLimits() (messages, bytes int) {
	messages, bytes = c.MaxQueuedMessages, c.MaxQueuedBytes
	if c.isAuto() && c.MessagesUnset {
		messages = math.MaxInt
	}
	if c.isAuto() && c.BytesUnset {
		bytes = math.MaxInt
	}
	return messages, bytes
}

// isOversized reports whether the queue has reached a default limit that drops nothing.
func (t *Turn) isOversized() bool {
	c, q := &t.env.Client, t.s.queue
	if q == nil || c.Durable || !c.isAuto() {
		return false
	}
	return c.MessagesUnset && q.session.Queued() >= c.MaxQueuedMessages || c.BytesUnset && q.session.QueuedBytes() >= c.MaxQueuedBytes
}

// checkOverflow asks for the end of the connection if the queue has all the memory that one client may take. The caller
// queues its message all the same, so that it is counted or passed on with the others.
func (t *Turn) checkOverflow() {
	isFull := func() bool { return t.isOversized() && t.s.queue.session.Bytes() >= t.env.Burst.Bytes }
	if isFull() {
		t.dropExpired()
		t.ready.Overflows = isFull()
	}
}

// Oversize returns the memory of an oversized queue, and how long its first message has waited. Both are 0 for any other
// queue. A large payload counts with the queue's portion of it.
func (t *Turn) Oversize() (bytes int, behind time.Duration) {
	if !t.env.Serving || !t.isOversized() {
		return 0, 0
	}
	if t.dropExpired(); !t.isOversized() {
		return 0, 0
	}
	q := t.s.queue
	return q.session.Bytes() - q.payloads.Bytes() + q.payloads.Portion(), q.session.FirstQueuedAge() + t.env.Now
}
