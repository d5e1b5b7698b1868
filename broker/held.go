package broker

import (
	"errors"
	"time"

	"github.com/shoalmq/shoal/broker/session"
)

// heldDelay is for how long a client counts as held back after the Link has last said so.
const heldDelay = 3 * time.Second

// heldConn is the connection of an MQTT 3 client, or of another cluster's bridge, as a session.Holder.
type heldConn conn

// Held implements session.Holder.
func (h *heldConn) Held(shortage error) {
	c := (*conn)(h)
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() {
		return
	}
	if shortage != nil && !c.awaitsRoom {
		c.expectLongWait()
	}
	var queue session.FullQueue
	c.awaitsRoom, c.awaitsDisk = shortage != nil, shortage == session.ErrNoSpace
	needsOperator := !isTenantLimit(c.accepted.namespace, shortage)
	switch {
	case errors.As(shortage, &queue):
		if needsOperator {
			c.broker.slowdowns.recordWait(queue.Client, true)
		}
		c.beginDelay(Delay{Cause: DelayBlocked, Detail: queue.Client}, heldDelay)
	case shortage == session.ErrRetainFull:
		if needsOperator {
			c.warnOfRetainedLimit("a retained message waits: the limit for retained messages is reached")
		}
		c.beginDelay(Delay{Cause: DelayRetained}, heldDelay)
	case shortage == nil:
		c.endDelay(DelayBlocked)
		c.endDelay(DelayRetained)
	}
	c.resumePending()
	c.resumePublisher()
}

// UnreadAcks implements session.Holder.
func (h *heldConn) UnreadAcks() int {
	c := (*conn)(h)
	c.io.Lock()
	defer c.unlock()
	if c.io.Freed() || c.io.Paused()&(pausePublish|pausePending) == 0 {
		return 0
	}
	return c.turn().MemberLoad().Unfinished
}
