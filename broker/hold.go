package broker

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides what becomes of a durable session's messages that the access rules deny. They were
// acknowledged, and a rule may only be missing. So the queue waits, unless there is evidence that the client may read
// other messages of it: those must not be stuck behind the denied ones, which are then discarded.

const (
	// holdRetryInterval is how often the first message of a waiting queue is checked against the rules.
	holdRetryInterval = 500 * time.Millisecond
	// inspectionsPerSecond is how often all waiting queues of a node together ask their shards again.
	inspectionsPerSecond = 200
	// rescanInterval is how often a waiting queue is read from its start, because new rules may allow any part.
	rescanInterval = 30 * time.Second
	// scanStep is how long one inspection reads. A backlog on disk takes many, and the rules are checked in between.
	scanStep = holdRetryInterval / 5
)

// queueLink is the Link of a durable session whose shard helps with entries that the client may not
// receive. With any other Link, the connection discards them and counts them itself.
type queueLink interface {
	// CountsDiscards reports whether Denied and TooLarge may be called. Once true, it stays so.
	CountsDiscards() bool
	// Denied and TooLarge are Link.Ack for an entry that is lost, because of the access rules or the
	// client's Maximum Packet Size.
	Denied(seq uint64)
	TooLarge(seq uint64)
	// InspectQueue asks the shard, and blocks. Unless topicsAfter is nil, it also reads a page of
	// topics from behind that entry.
	InspectQueue(ctx context.Context, topicsAfter *uint64) (session.QueueFacts, error)
}

// readable is evidence that the client may read a part of its queue. It counts only while the rules allow it.
type readable struct {
	// topic is that of a message which is in the queue, or was sent from it.
	topic string
	// subscription is set if its messages might find no room in a queue that waits.
	subscription *shoalpb.Subscription
}

// queueHold is the state of a queue that waits. The connection's lock guards it.
type queueHold struct {
	stop context.CancelFunc // ends watchHold
	// The shard's last answer: a subscription that the rules allow at least in part, and session.QueueFacts.CanPassOn.
	// Both may be nil.
	allowed   *shoalpb.Subscription
	canPassOn func(share string) bool
}

// queueLink returns nil for a transient session, and if the Link is no queueLink.
func (c *conn) queueLink() queueLink {
	if !c.accepted.durable {
		return nil
	}
	l, _ := c.accepted.link.(queueLink)
	return l
}

// judgeQueued decides whether the next message of the queue is sent, waits, or neither. Locked.
func (c *conn) judgeQueued(d *session.Delivery) (allowed, waits bool) {
	permissions, out := c.permissions.Load(), c.outgoing
	switch {
	case permissions == nil:
	case c.mayReceive(d.Message):
		if out.readable.topic == "" && c.accepted.durable {
			out.readable.topic = strings.Clone(d.Message.Topic)
		}
	case c.queueLink() == nil, d.Message.History != nil && mayReadHistoryOf(*permissions, d.Message): // it stays in its history
		c.endHold()
		return false, false
	case out.readable.topic != "" && (*permissions).Receive(out.readable.topic) || c.mayReadSome(out.readable.subscription):
		c.endHold()
		return c.mayReceive(d.Message), false // the rules may have changed just now
	default:
		out.readable = readable{}
		_, unexpired := out.unexpiredMessage(d)
		// A retained message stays in its register, and the rest of its replay is not in the queue yet.
		isReplayed := d.Retain && out.hold != nil && c.mayReadSome(out.hold.allowed)
		return false, (unexpired || d.Seq <= c.accepted.sentHi) && !isReplayed
	}
	c.endHold()
	return true, false
}

// mayReadSome reports whether the rules allow some topic of a subscription, which may be nil.
func (c *conn) mayReadSome(s *shoalpb.Subscription) bool {
	if s == nil {
		return false
	}
	_, filter, _, err := topic.ParseShare(s.Filter)
	return err == nil && maySubscribe(c.permissions.Load(), filter, packet.QoS(s.Qos), false)
}

// holdQueue lets the queue wait, except for the messages that other members of a Shared Subscription may take. Locked.
func (c *conn) holdQueue() {
	out := c.outgoing
	if out.hold == nil {
		ctx, stop := context.WithCancel(c.broker.ctx)
		h := &queueHold{stop: stop}
		out.hold = h
		c.broker.tasks.Go(func() { c.watchHold(ctx, h) })
	}
	if out.hold.canPassOn == nil {
		return
	}
	first := out.session.FirstQueued()
	for _, d := range out.session.Withdraw(func(d *session.Delivery) bool {
		begun := d.QoS == 2 && d.Seq <= c.accepted.sentHi // [MQTT-4.8.2-4]
		return d.Share != "" && !begun && out.hold.canPassOn(d.Share) && !c.mayReceive(d.Message)
	}) {
		delete(out.deadlines, d.Seq)
		c.broker.metrics.matched.Add(1)
		c.passToOtherMember(d)
	}
	if out.session.FirstQueued() != first {
		c.sendQueued(0)
	}
}

// endHold does nothing unless the queue waits. Locked.
func (c *conn) endHold() {
	if out := c.outgoing; out != nil && out.hold != nil {
		out.hold.stop()
		out.hold = nil
	}
}

// watchHold looks for a reason to end a hold, until it has ended.
func (c *conn) watchHold(ctx context.Context, h *queueHold) {
	holds := &c.broker.holds
	permissions := c.permissions.Load()
	defer func() {
		if c.phase.Load() == phaseServing {
			permissions = nil
		}
		holds.remove(h, permissions)
	}()
	tick := time.NewTicker(holdRetryInterval)
	defer tick.Stop()
	var scan queueScan
	for next := time.Now(); ; {
		inspected := false
		if now := time.Now(); !now.Before(next) {
			next = now.Add(time.Duration(holds.count()) * time.Second / inspectionsPerSecond)
			inspected = c.inspectQueue(ctx, h, &scan)
		}
		if q, waits := c.retryHold(h, inspected); waits && inspected {
			c.broker.noteHeld(h, q)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// queueScan is how far a waiting queue is known to have no message that the client may read.
type queueScan struct {
	after *uint64 // nil while the rules allow none of its subscriptions, so that a search is in vain
	began time.Time
	// unfinished: the last inspection has not reached the end.
	unfinished bool
}

// inspectQueue asks the shard for evidence that the client may read something. It reports whether the shard has
// answered.
func (c *conn) inspectQueue(ctx context.Context, h *queueHold, scan *queueScan) bool {
	if !scan.unfinished && time.Since(scan.began) >= rescanInterval {
		scan.after = nil
	}
	for began := time.Now(); ; {
		facts, err := c.queueLink().InspectQueue(ctx, scan.after)
		if err != nil {
			return false
		}
		var allowed *shoalpb.Subscription
		if i := slices.IndexFunc(facts.Subscriptions, c.mayReadSome); i >= 0 {
			allowed = facts.Subscriptions[i]
		}
		found, more := c.advanceScan(scan, allowed, facts.Topics)
		if scan.unfinished = more; more && time.Since(began) < scanStep {
			continue
		}
		c.io.Lock()
		if out := c.outgoing; out != nil && out.hold == h {
			out.readable, h.allowed, h.canPassOn = found, allowed, facts.CanPassOn
		}
		c.io.Unlock()
		return true
	}
}

// advanceScan looks at one page of topics. more says that the next one is needed.
func (c *conn) advanceScan(scan *queueScan, allowed *shoalpb.Subscription, page *shoalpb.QueueTopics) (found readable, more bool) {
	switch {
	case allowed == nil:
		scan.after = nil
		return readable{}, false
	case scan.after == nil:
		*scan = queueScan{after: new(uint64), began: time.Now()}
		return readable{}, true
	case page == nil || page.Crowded:
		return readable{subscription: allowed}, false
	}
	permissions := c.permissions.Load()
	for _, name := range page.Names {
		if permissions == nil || (*permissions).Receive(name) {
			return readable{topic: strings.Clone(name)}, false
		}
	}
	scan.after = new(uint64)
	*scan.after = page.Last
	return readable{}, page.More
}

// retryHold sends what the rules allow now, and describes the queue if it still waits. With search, it first looks
// for evidence among the messages that this node has.
func (c *conn) retryHold(h *queueHold, search bool) (q HeldQueue, waits bool) {
	c.io.Lock()
	out := c.outgoing
	if out == nil || out.hold != h || c.io.Freed() {
		c.io.Unlock()
		return q, false
	}
	defer c.unlockAndReport()
	for d, sent := range out.session.Unfinished {
		if !search || out.readable.topic != "" {
			break
		}
		if !sent && c.mayReceive(d.Message) {
			out.readable.topic = strings.Clone(d.Message.Topic)
		}
	}
	if out.session.Queued() == 0 {
		c.endHold()
	}
	c.sendWaiting()
	for d, sent := range out.session.Unfinished {
		if !sent {
			q = HeldQueue{Client: c.accepted.clientID, Topic: d.Message.Topic}
			if c.identity != nil {
				q.User = c.identity.Username
			}
			return q, out.hold == h
		}
	}
	return q, false
}
