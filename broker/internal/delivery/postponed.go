package delivery

import (
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
)

// When a client is behind, a QoS 0 message overtakes its queue. Some deliveries of a durable session must not: a retained
// message, one that is Ordered, and any later one of their topics. Others cannot, because entries have filled the output. All
// these are postponed, for as long as it takes. If they get too many, only the newest of each topic stays.

// postponedQoS0 are these deliveries, in order.
type postponedQoS0 struct {
	list   []session.Delivery // Age is when the wait began
	topics map[string]int     // counts list
	bytes  int
	// conflated is bytes after the last call of conflate.
	conflated int
	// lacksRoom: the output is what they wait for, or they have to give way. Then they get no more of the output than the entries.
	lacksRoom bool
	// isOrdered: one of them was Ordered, so the later ones keep their place among the entries too.
	isOrdered bool
	// checkAt is when checkPostponed is due, and idleSince since when there has been no entry to send. Both are 0 for never.
	checkAt, idleSince time.Duration
}

// postponed returns nil if there are none.
func (q *queue) postponed() *postponedQoS0 {
	if q.delayed == nil {
		return nil
	}
	return q.delayed.postponed
}

// sendQoS0 puts a delivery into the output, postpones it, passes it on or drops it. yields says that entries wait, so
// that d may not keep the output above its limit.
func (t *Turn) sendQoS0(f *message.Fanout, d *session.Delivery, yields bool) {
	q := t.s.queue
	p := q.postponed()
	if t.env.Serving && (p != nil && (d.Ordered || p.topics[d.Message.Topic] > 0) || d.Ordered && !q.hasSent(d.After)) {
		t.postpone(*d)
		return
	}
	reason := t.tryQoS0(f, d, yields || p != nil && p.lacksRoom)
	isValue := d.Ordered && d.Message.Retain
	if isValue && mayPass(reason) || reason == OutputFull && q.isDurable && t.s.HasUnfinished() && !t.mustGiveWay() {
		t.postpone(*d)
		q.postponed().lacksRoom = reason != Unconfirmed
		return
	}
	t.finishQoS0(d, reason)
}

// mayPass reports whether a message that was not sent for this reason may be sent later.
func mayPass(reason Reason) bool {
	return reason == OutputFull || reason == NoMemory || reason == Unconfirmed
}

// tryQoS0 puts d into the output, or returns why it did not.
func (t *Turn) tryQoS0(f *message.Fanout, d *session.Delivery, yields bool) Reason {
	if yields && t.env.isFull() || t.mustGiveWay() && (t.s.queue.isDurable || !d.Message.Retain) {
		return OutputFull
	}
	f.Reset(d.Message)
	return t.writeQoS0(f, d.Retain, d.Identifiers)
}

func (t *Turn) postpone(d session.Delivery) {
	q := t.s.queue
	if q.ensureDelayed().postponed == nil {
		q.delayed.postponed = &postponedQoS0{topics: map[string]int{}}
	}
	p := q.postponed()
	if d.Age = t.env.Now; payloads.IsLarge(d.Message.Payload) {
		d.Message = t.keep(&d)
	} else { // it may lie in one buffer with many others
		d.Message = withSharedPayload(d.Message, slices.Clone(d.Message.Payload))
	}
	p.isOrdered = p.isOrdered || d.Ordered
	d.Ordered = p.isOrdered
	p.list = append(p.list, d)
	q.countPostponed(&d, 1)
	most := t.env.MaxOutputBytes
	if b := &t.env.Burst; b.HasMemory && b.Stuck < b.Patience {
		most = max(most, b.Bytes/2)
	}
	if t.mustGiveWay() {
		most, p.lacksRoom = 0, true
	}
	if p.bytes > max(most, 2*p.conflated) {
		t.conflate()
	}
}

func (q *queue) countPostponed(d *session.Delivery, sign int) {
	p, size := q.postponed(), sign*(session.ContentBytes(d)+messageOverheadBytes)
	p.bytes += size
	q.extraBytes += size
	if p.topics[d.Message.Topic] += sign; p.topics[d.Message.Topic] == 0 {
		delete(p.topics, d.Message.Topic)
	}
}

// dropPostponed drops the deliveries for which drop returns true. It asks for each of them, in order.
func (t *Turn) dropPostponed(reason Reason, drop func(*session.Delivery) bool) {
	q := t.s.queue
	q.postponed().list = slices.DeleteFunc(q.postponed().list, func(d session.Delivery) bool {
		if !drop(&d) {
			return false
		}
		q.countPostponed(&d, -1)
		t.lose(d.Message, reason)
		q.release(d.Message)
		return true
	})
}

// conflate keeps only the newest message of each topic. If even that is too much, the connection has to end: it must not go
// on with a value that has been replaced.
func (t *Turn) conflate() {
	p := t.s.queue.postponed()
	type copyKey struct {
		topic      string
		identifier uint32 // each subscription that has one gets its own copy
	}
	keyOf := func(d *session.Delivery) copyKey {
		if len(d.Identifiers) == 0 {
			return copyKey{topic: d.Message.Topic}
		}
		return copyKey{d.Message.Topic, d.Identifiers[0]}
	}
	left, hasValue := map[copyKey]int{}, map[string]bool{}
	for i := range p.list {
		left[keyOf(&p.list[i])]++
		hasValue[p.list[i].Message.Topic] = hasValue[p.list[i].Message.Topic] || p.list[i].Message.Retain
	}
	t.dropPostponed(OutputFull, func(d *session.Delivery) bool {
		left[keyOf(d)]--
		return left[keyOf(d)] > 0 || !hasValue[d.Message.Topic] && !d.Retain && p.bytes > t.env.MaxOutputBytes
	})
	own, most := 0, 2*t.env.MaxOutputBytes
	for i := range p.list {
		if own += messageOverheadBytes; !payloads.IsLarge(p.list[i].Message.Payload) { // those are shared, and in the ledger
			own += session.ContentBytes(&p.list[i])
		}
	}
	if t.env.Burst.HasMemory {
		most = max(most, t.env.Burst.Bytes/2)
	}
	p.conflated, t.ready.TooManyValues = p.bytes, t.ready.TooManyValues || own > most
}

// sendPostponed sends the deliveries that wait for no entry, while the output has room. next is the entry that is about to
// be sent, or nil.
func (t *Turn) sendPostponed(next *session.Delivery) {
	q := t.s.queue
	if q == nil || q.postponed() == nil || !t.env.Serving || t.isGated() {
		return
	}
	p := q.postponed()
	isDue := func(d *session.Delivery) bool {
		if next == nil {
			return q.hasSent(d.After)
		}
		// Unsent entries get lower numbers when their queue has dropped others, so the times count too.
		return d.After < next.Seq || d.AtMs != 0 && d.AtMs < next.AtMs
	}
	t.sendPostponedBefore(next, isDue)
	if next != nil && p.lacksRoom && p.topics[next.Message.GetTopic()] > 0 { // these must not follow it
		t.dropPostponed(OutputFull, func(d *session.Delivery) bool { return d.Message.Topic == next.Message.Topic && isDue(d) })
	}
	switch {
	case len(p.list) == 0:
		q.delayed.postponed = nil
	case next != nil || p.lacksRoom || q.session.Queued()+len(q.qos0Entries) > 0 || q.early != nil:
		p.idleSince = 0
	case p.idleSince == 0: // no entry is in sight
		p.idleSince = max(t.env.Now, 1)
		if p.checkAt == 0 {
			p.checkAt = t.wakeAfter(maxEntryWait)
		}
	}
}

func (t *Turn) sendPostponedBefore(next *session.Delivery, isDue func(*session.Delivery) bool) {
	q, f := t.s.queue, message.NewFanout(nil)
	defer f.Free()
	p, share := q.postponed(), math.MaxInt
	if next != nil && p.lacksRoom {
		share = session.ContentBytes(next)
	}
	for p.lacksRoom = t.mustGiveWay(); len(p.list) > 0 && (!p.list[0].Ordered || isDue(&p.list[0])); {
		kept := &p.list[0]
		precedes := next != nil && p.topics[next.Message.GetTopic()] > 0 && isDue(kept)
		if p.lacksRoom = share <= 0 && !precedes; p.lacksRoom {
			return
		}
		share -= session.ContentBytes(kept)
		d := t.afterWait(*kept)
		reason := t.tryQoS0(f, &d, !precedes && (next != nil || q.session.Queued() > 0))
		if p.lacksRoom = mayPass(reason); p.lacksRoom {
			return
		}
		t.finishQoS0(&d, reason)
		q.countPostponed(kept, -1)
		q.release(kept.Message)
		*kept, p.list, p.conflated = session.Delivery{}, p.list[1:], min(p.conflated, p.bytes)
	}
}

// checkPostponed asks for entries that do not come. They may have expired or gone to another member, but only the shard can
// tell that from a fault.
func (t *Turn) checkPostponed() {
	q := t.s.queue
	p := q.postponed()
	if p.checkAt = 0; p.idleSince == 0 {
		return
	}
	if left := max(p.idleSince, q.lastProgress) + maxEntryWait - t.env.Now; left > 0 {
		p.checkAt = t.wakeAfter(left)
		return
	}
	t.ready.Awaits, p.checkAt = p.list[len(p.list)-1].After, t.wakeAfter(maxEntryWait)
}

// Absent ends the wait for the entries up to seq: see Ready.Awaits.
func (t *Turn) Absent(seq uint64) {
	if q := t.s.queue; q != nil && q.postponed() != nil && q.postponed().idleSince != 0 {
		q.delayed.absentTo, q.postponed().idleSince = seq, 0
		t.sendPostponed(nil)
	}
}

// afterWait returns a delivery that has waited since its Age, with the rest of its Message Expiry Interval ([MQTT-3.3.2-6]).
func (t *Turn) afterWait(d session.Delivery) session.Delivery {
	if waited := t.env.Now - d.Age; d.Message.ExpiryMs != nil && waited >= time.Second {
		d.Age = waited
		d.Message = withExpiry(d.Message, max(remainingExpiry(&d), 0))
	}
	return d
}
