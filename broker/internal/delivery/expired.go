package delivery

import (
	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/session"
)

// This file lets expired messages make room in a queue whose client takes none. Otherwise they go when their turn comes.

// mayExpire reports whether a message that this connection has not sent is dropped when its interval has passed. Once its
// delivery has begun, it goes on ([MQTT-4.3.3-7]), unless the operator prefers otherwise.
func (t *Turn) mayExpire(d *session.Delivery) bool {
	return d.Seq > t.env.Client.SentHi || t.env.ExpiresRepeats && d.QoS == 1
}

// dropExpired removes the expired messages that wait for the window.
func (t *Turn) dropExpired() {
	q, now := t.s.queue, t.env.Now
	if len(q.deadlines) == 0 || uint8(now/sweepInterval) == q.sweptAt {
		return
	}
	q.sweptAt = uint8(now / sweepInterval)
	isExpired := func(d *session.Delivery) bool {
		at, expires := q.deadlines[d.Seq]
		return expires && at <= now && t.mayExpire(d)
	}
	for _, d := range q.session.Withdraw(isExpired) {
		delete(q.deadlines, d.Seq)
		if lost := t.countDiscard(&d, Expired); q.isDurable {
			t.ready.Finished = append(t.ready.Finished, Finished{Seq: d.Seq, Lost: lost})
		} else {
			t.ready.Counts.Queued--
		}
	}
}

// expireEntries does that for a durable session with limits of its own. Its shard cannot take back what it has released.
func (t *Turn) expireEntries() {
	q := t.s.queue
	if q == nil || !q.isDurable || len(q.deadlines) == 0 || q.session.Queued() == 0 || !t.env.Serving || q.hold != nil {
		return
	}
	if messages, bytes := t.ownLimits(); messages+bytes > 0 {
		t.dropExpired()
		t.checkWindowAfter(flowcontrol.ProbeInterval)
	}
}
