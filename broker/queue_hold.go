package broker

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/broker/internal/delivery"
)

// This file watches the queue of a durable session while it waits for the access rules (see delivery.QueueHold). It asks the
// shard for evidence that the client may read other messages.

const (
	// queueHoldRetryInterval is how often the first message of a waiting queue is checked against the rules.
	queueHoldRetryInterval = 500 * time.Millisecond
	// inspectionsPerSecond is how often all waiting queues of a node together ask their shards again.
	inspectionsPerSecond = 200
	// scanStep is how long one inspection reads. A backlog on disk takes many, and the rules are checked in between.
	scanStep = queueHoldRetryInterval / 5
)

// followQueueHold makes watchQueueHold run for the Sender's present hold, if there is one, and for no other. Locked.
func (c *conn) followQueueHold() {
	readers := c.ensureReaders()
	if readers.stopQueueHold != nil {
		readers.stopQueueHold()
		readers.stopQueueHold = nil
	}
	if h := c.sender.QueueHold(); h != nil {
		ctx, stop := context.WithCancel(c.broker.ctx)
		readers.stopQueueHold = stop
		c.broker.tasks.Go(func() { c.watchQueueHold(ctx, h) })
	}
}

// watchQueueHold looks for a reason to end a hold, until it has ended.
func (c *conn) watchQueueHold(ctx context.Context, h *delivery.QueueHold) {
	holds := &c.broker.queueHolds
	permissions := c.permissions.Load()
	defer func() {
		if c.phase.Load() == phaseServing {
			permissions = nil
		}
		holds.remove(h, permissions)
	}()
	tick := time.NewTicker(queueHoldRetryInterval)
	defer tick.Stop()
	var scan delivery.Scan
	for next := time.Now(); ; {
		inspected := false
		if now := time.Now(); !now.Before(next) {
			next = now.Add(time.Duration(holds.count()) * time.Second / inspectionsPerSecond)
			inspected = c.inspectQueue(ctx, h, &scan)
		}
		if q, waits := c.retryQueueHold(h, inspected); waits && inspected {
			c.broker.noteHeld(h, q)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// inspectQueue asks the shard for evidence that the client may read something. It reports whether the shard has
// answered.
func (c *conn) inspectQueue(ctx context.Context, h *delivery.QueueHold, scan *delivery.Scan) bool {
	for began := c.broker.metrics.clock(); ; {
		facts, err := c.accepted.link.InspectQueue(ctx, scan.Next(began))
		if err != nil {
			return false
		}
		now := c.broker.metrics.clock()
		if more := scan.Advance(facts, c.deliveryPermissions(), now); !more || now-began >= scanStep {
			break
		}
	}
	c.io.Lock()
	defer c.unlock()
	c.turn().Inspected(h, scan)
	return true
}

// retryQueueHold sends what the rules allow now, and describes the queue if it still waits.
func (c *conn) retryQueueHold(h *delivery.QueueHold, search bool) (q HeldQueue, waits bool) {
	c.io.Lock()
	defer c.unlock()
	topic, waits := c.turn().RetryQueueHold(h, search)
	return HeldQueue{Client: c.accepted.clientID, User: usernameOr(c.identity, ""), Topic: topic}, waits
}
