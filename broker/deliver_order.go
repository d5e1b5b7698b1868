package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
)

// A QoS 0 message needs no room in the window, so it would overtake earlier messages that do. It waits for them while
// the client keeps up: for maxQoS0Delay at most, and while the output could take it.

// maxQoS0Delay covers the commits that a burst needs to get through a growing window.
const maxQoS0Delay = time.Second

// delayedQoS0 are the QoS 0 deliveries that wait for a client, in order. The connection's lock guards it.
type delayedQoS0 struct {
	list  []session.Delivery // Age is when the wait began, on metrics.clock
	bytes int
	timer *time.Timer // nil unless it runs
	// overtaken is the last entry that a delivery has not waited for. Until that is sent, the client is behind.
	overtaken uint64
}

// hasSent reports whether no entry up to seq is still to be sent.
func (out *outgoing) hasSent(seq uint64) bool {
	first := out.session.FirstQueued()
	return (first == 0 || first > seq) && (len(out.replayed) == 0 || out.replayed[0].Seq > seq) &&
		max(out.session.LastSeq(), out.replayedTo) >= seq
}

func (out *outgoing) hasDelayed() bool { return out.delayed != nil && len(out.delayed.list) > 0 }

// mustDelay reports whether the caller has to give d to delay. Otherwise d is next. Locked.
func (c *conn) mustDelay(d *session.Delivery) bool {
	out := c.outgoing
	if out.hasSent(d.After) {
		c.sendDelayed(true)
		return false
	}
	if out.delayed == nil {
		out.delayed = new(delayedQoS0)
	}
	bytes := out.delayed.bytes + session.ContentBytes(d) + messageOverheadBytes
	if out.hasSent(out.delayed.overtaken) && (c.io.Pending()+bytes <= c.broker.config.MaxOutputBytes/2 || c.outputTakesBurst(2*bytes)) {
		return true
	}
	c.sendDelayed(true)
	out.delayed.overtaken = d.After
	return false
}

// delay keeps d, which must own its message. Locked.
func (c *conn) delay(d session.Delivery) {
	q := c.outgoing.delayed
	d.Age = c.broker.metrics.clock()
	q.list = append(q.list, d)
	c.outgoing.countDelayed(&d, 1)
	if q.timer == nil {
		q.timer = time.AfterFunc(maxQoS0Delay, c.checkDelayed)
	}
}

func (out *outgoing) countDelayed(d *session.Delivery, sign int) {
	size := sign * (session.ContentBytes(d) + messageOverheadBytes)
	out.delayed.bytes += size
	out.extraBytes += size
}

// checkDelayed ends the wait if it has taken too long.
func (c *conn) checkDelayed() {
	c.io.Lock()
	defer c.unlockAndReport()
	if c.outgoing == nil || c.outgoing.delayed == nil {
		return
	}
	q := c.outgoing.delayed
	if len(q.list) > 0 {
		if left := q.list[0].Age + maxQoS0Delay - c.broker.metrics.clock(); left > 0 {
			q.timer.Reset(left)
			return
		}
		q.overtaken = q.list[len(q.list)-1].After
		c.sendDelayed(true)
	}
	q.timer = nil
}

// sendDelayed sends the deliveries whose turn has come, or all. Locked.
func (c *conn) sendDelayed(all bool) {
	out := c.outgoing
	if out == nil || !out.hasDelayed() {
		return
	}
	q, f := out.delayed, message.NewFanout(nil)
	defer f.Free()
	for len(q.list) > 0 && (all || out.hasSent(q.list[0].After)) {
		out.countDelayed(&q.list[0], -1)
		c.sendQoS0(f, &q.list[0])
		q.list[0], q.list = session.Delivery{}, q.list[1:]
	}
	if len(q.list) == 0 {
		q.list = nil
	}
}

// sendQoS0 puts a delivery into the output, passes it on or drops it. Locked.
func (c *conn) sendQoS0(f *message.Fanout, d *session.Delivery) {
	f.Reset(d.Message)
	switch reason := c.appendQoS0(f, d.Retain, d.Identifiers); {
	case reason.isRefusal() && d.Share != "":
		c.passToOtherMember(*d)
	case reason != notDropped:
		c.broker.countDrop(c.accepted.clientID, d.Message, reason)
	}
}
