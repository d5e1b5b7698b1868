package delivery

import (
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A QoS 0 message needs no room in the window, so it would overtake earlier messages that do. It waits for them while
// the client keeps up: for maxQoS0Delay at most, and while the output could take it. A retained one also waits here for a
// closed gate, or the client would keep the value that it replaces.

// delayedQoS0 are the QoS 0 deliveries that wait for a client, in order.
type delayedQoS0 struct {
	list    []session.Delivery // Age is when the wait began
	bytes   int
	checkAt time.Duration // when checkDelayed is due, 0 for never
	// catchUpUntil is the earliest end of a wait: see letCatchUp.
	catchUpUntil time.Duration
	// overtaken is the last entry that a delivery has not waited for. Until that is sent, the client may be behind.
	overtaken uint64
	// wasGated: the wait has met a closed gate, or entries that wait for SUBACK, so the client gets its time anew.
	wasGated bool
	// postponed is nil while it would be empty.
	postponed *postponedQoS0
	// absentTo, if not 0, is an entry for which nothing waits, because it has not come. The next entry clears it.
	absentTo uint64
	pressure pressure
}

func (q *queue) ensureDelayed() *delayedQoS0 {
	if q.delayed == nil {
		q.delayed = new(delayedQoS0)
	}
	return q.delayed
}

// letCatchUp follows retained messages for a new subscription. They and what has waited for them are a backlog that does not
// show a slow client, so QoS 0 keeps its place for as long as the client goes on working it off. q may be nil.
func (q *queue) letCatchUp(now time.Duration) {
	if q != nil && (q.delayed != nil || q.session.Queued()+q.session.InFlight() > int(q.window.Size())) {
		q.ensureDelayed().catchUpUntil = now + maxQoS0Delay
	}
}

// hasSent reports whether no entry up to seq is still to be sent.
func (q *queue) hasSent(seq uint64) bool {
	first := q.session.FirstQueued()
	return (first == 0 || first > seq) && (len(q.qos0Entries) == 0 || q.qos0Entries[0].Seq > seq) &&
		(max(q.session.LastSeq(), q.lastQoS0Entry) >= seq || q.delayed != nil && q.delayed.absentTo >= seq)
}

func (q *queue) hasDelayed() bool { return q.delayed != nil && len(q.delayed.list) > 0 }

// hasWaitingLive reports whether there are messages that a new one could overtake.
func (q *queue) hasWaitingLive() bool { return q.session.Queued() > 0 || q.hasDelayed() }

// mustDelay reports whether the caller has to give d to delay. Otherwise d is next.
func (t *Turn) mustDelay(d *session.Delivery) bool {
	q := t.s.queue
	awaitsGate := t.mustAwaitGate(d.Message) || q.isDurable && q.hasDelayed() && t.env.Serving && t.isGated()
	if !awaitsGate && q.hasSent(d.After) {
		t.sendDelayed(true)
		return false
	}
	if q.ensureDelayed(); awaitsGate {
		q.delayed.wasGated = true
	}
	bytes := q.delayed.bytes + session.ContentBytes(d) + messageOverheadBytes
	if (awaitsGate || q.early != nil || !t.isBehind()) && t.mayWait(bytes) {
		return true
	}
	if t.sendDelayed(true); q.isDurable { // even at a closed gate, or d could be postponed before them
		t.flushDelayed(true)
	}
	q.delayed.overtaken = d.After
	return false
}

// isBehind reports whether a wait has been in vain, and the client has not caught up since. Each delivery that overtakes
// moves the mark, so under steady traffic only the age of the next entry shows that it has.
func (t *Turn) isBehind() bool {
	q := t.s.queue
	return !q.hasSent(q.delayed.overtaken) && (q.session.Queued() == 0 || q.session.FirstQueuedAge()+t.env.Now >= maxQoS0Delay)
}

// mayWait reports whether the output could take so many bytes of QoS 0 later, with room to spare.
func (t *Turn) mayWait(bytes int) bool {
	return t.env.Out.Pending()+bytes <= t.env.MaxOutputBytes/2 || t.env.takesBurst(2*bytes)
}

func (t *Turn) mustAwaitGate(m *shoalpb.Message) bool {
	return t.env.Gated && m.Retain && t.env.Serving && t.isGated()
}

// delay keeps d, which must own its message.
func (t *Turn) delay(d session.Delivery) {
	q := t.s.queue
	d.Age, d.Message = t.env.Now, t.keep(&d)
	q.delayed.list = append(q.delayed.list, d)
	q.countDelayed(&d, 1)
	if q.delayed.checkAt == 0 {
		q.delayed.checkAt = t.wakeAfter(maxQoS0Delay)
	}
}

func (q *queue) countDelayed(d *session.Delivery, sign int) {
	size := sign * (session.ContentBytes(d) + messageOverheadBytes)
	q.delayed.bytes += size
	q.extraBytes += size
}

// checkDelayed ends the wait if it has taken too long.
func (t *Turn) checkDelayed() {
	delayed := t.s.queue.delayed
	if delayed.checkAt = 0; len(delayed.list) == 0 {
		return
	}
	left := max(delayed.list[0].Age+maxQoS0Delay, delayed.catchUpUntil) - t.env.Now
	if isHeld := t.env.Serving && t.isGated() || t.s.queue.early != nil; isHeld || delayed.wasGated {
		delayed.wasGated, left = isHeld, maxQoS0Delay
	}
	if left > 0 {
		delayed.checkAt = t.wakeAfter(left)
		return
	}
	delayed.overtaken = delayed.list[len(delayed.list)-1].After
	t.sendDelayed(true)
	t.sendPostponed(nil)
}

// sendDelayed sends the deliveries that need not wait any more, or all.
func (t *Turn) sendDelayed(all bool) {
	q := t.s.queue
	if q != nil && q.hasDelayed() && !(t.env.Serving && t.isGated()) {
		t.flushDelayed(all)
	}
}

func (t *Turn) flushDelayed(all bool) {
	q := t.s.queue
	delayed, f := q.delayed, message.NewFanout(nil)
	defer f.Free()
	for len(delayed.list) > 0 && (all || q.hasSent(delayed.list[0].After)) {
		q.countDelayed(&delayed.list[0], -1)
		d := t.afterWait(delayed.list[0])
		t.sendQoS0(f, &d, false)
		q.release(delayed.list[0].Message)
		delayed.list[0], delayed.list = session.Delivery{}, delayed.list[1:]
	}
	if len(delayed.list) == 0 {
		delayed.list, delayed.wasGated = nil, false
	}
}

// finishQoS0 passes on or drops a delivery, unless reason says that it was sent.
func (t *Turn) finishQoS0(d *session.Delivery, reason Reason) {
	switch {
	case reason.IsRefusal() && d.Share != "":
		t.passOn(*d, reason == NotAuthorized)
	case reason != NotDropped:
		if reason == OutputFull || reason == NoMemory {
			t.recordLost(d)
		}
		t.lose(d.Message, reason)
	}
}
