package delivery

import (
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
)

// This file keeps the deliveries of a durable session for which the client is not ready yet, and those behind them:
//
//   - Most clients expect retained messages after SUBACK.
//   - Some libraries subscribe in a callback, and read only resumeMessages until that returns. A SUBACK behind more would
//     never be read. So a resumed session gets no more until it finishes one, or Env.ResumedAt is 0. Messages
//     of QoS 0 count only until the first SUBACK, because no answer of the client would end the wait for them.

// earlyDeliveries are these deliveries, as toQueued returns them. The entries among them are bounded by what a shard sends.
type earlyDeliveries struct {
	list []session.Delivery
	// lastSeq is that of the newest entry, and qos0 counts the deliveries that are no entries.
	lastSeq uint64
	qos0    int
}

func (e *earlyDeliveries) entries() int {
	if e == nil {
		return 0
	}
	return len(e.list) - e.qos0
}

// firstEntry returns the Seq of the oldest entry, 0 if there is none.
func (e *earlyDeliveries) firstEntry() uint64 {
	for i := 0; e.entries() > 0; i++ {
		if seq := e.list[i].Seq; seq > 0 {
			return seq
		}
	}
	return 0
}

func (t *Turn) isResuming() bool { return t.env.ResumedAt != 0 && !t.s.queue.hasFinished }

func (t *Turn) isEarly(d *session.Delivery) bool {
	q := t.s.queue
	unread := q.session.InFlight() + q.session.Queued()
	if !t.env.HasSubscribed {
		unread += int(q.firstQoS0)
	}
	return d.Seq != 0 && d.Retain && t.env.Subscribing || t.isResuming() && unread >= resumeMessages
}

// followsEarly reports whether d must not pass the early deliveries. For a late SUBACK, QoS 0 waits only as it does for any entry.
func (t *Turn) followsEarly(d *session.Delivery) bool {
	e := t.s.queue.early
	return e != nil && (d.Seq != 0 || e.qos0 > 0 || t.isResuming())
}

func (t *Turn) keepEarly(d *session.Delivery) {
	q := t.s.queue
	if q.early == nil {
		q.early = new(earlyDeliveries)
	}
	switch e := q.early; {
	case d.Seq == 0:
		e.qos0++
	case d.Seq <= e.lastSeq: // sent again by a new leader
		return
	default:
		e.lastSeq = d.Seq
	}
	q.early.list = append(q.early.list, t.toQueued(d))
	q.extraBytes += session.ContentBytes(d)
}

// releaseEarly accepts the deliveries for which the client is ready now, and reports whether there were any. If too much
// QoS 0 waits, it accepts all: that is better than to drop it.
func (t *Turn) releaseEarly() (released bool) {
	q := t.s.queue
	if q == nil || q.early == nil || !t.env.Serving {
		return false
	}
	var f *message.Fanout
	e := q.early
	isFull := e.qos0 > 0 && !t.mayWait(q.extraBytes+e.qos0*messageOverheadBytes)
	for ; len(e.list) > 0 && (isFull || !t.isEarly(&e.list[0])); released = true {
		d := e.list[0]
		e.list[0], e.list = session.Delivery{}, e.list[1:]
		q.extraBytes -= session.ContentBytes(&d)
		kept := d.Message
		if d.Seq == 0 {
			e.qos0--
			d.Age = -d.Age // when it was queued, because a live message comes without an age
			d = t.afterWait(d)
		} else {
			d.Age += t.env.Now
		}
		t.accept(&f, &d)
		q.release(kept)
	}
	if f != nil {
		f.Free()
	}
	if len(e.list) == 0 {
		q.early = nil
	} else if !t.env.Subscribing {
		t.checkWindowAfter(t.env.ResumedAt + ResumePatience - t.env.Now)
	}
	return released
}

// dropEarly counts the deliveries that end with the connection. Entries stay in their shard.
func (t *Turn) dropEarly() {
	if e := t.s.queue.early; e != nil && e.qos0 > 0 {
		t.countMany(Closed, e.qos0)
	}
}
