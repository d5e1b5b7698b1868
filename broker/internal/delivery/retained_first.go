package delivery

import (
	"math"
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/message"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
)

// This file lets the retained messages of a SUBSCRIBE come before the live messages that its new subscriptions bring, because
// tools take the first live message for the end of the retained ones. A live message that replaces a retained one counts as
// retained. If the retained sends stall, or what waits would overflow or expire, live messages pass.

// Hold keeps the live messages for the new subscriptions of one SUBSCRIBE, until its retained sends have passed all topics.
// Only transient sessions have one. QueueHold is something else: a queue that waits for the access rules.
type Hold struct {
	filters []NewFilter
	// open counts its retained sends that have topics ahead, plus one until SUBACK.
	open    int
	number  uint64             // ascends with the SUBSCRIBEs
	waiting []session.Delivery // in order; Age is when the wait began
	dueAt   time.Duration      // when one of waiting will have spent half of its lifetime
}

// holds has all Holds of a session. The zero value has none.
type holds struct {
	list       []*Hold
	lastNumber uint64
	// hasFinished: one of list has nothing open.
	hasFinished bool
	// byFilter has the new subscriptions that still exist. It is nil until it is needed, because most holds end before that.
	byFilter *topic.Trie[indexedFilter]
	// byTopic says where messages of a topic wait. All later ones must wait there too.
	byTopic map[string]waitingTopic
	// bytes is the size of all that waits, and acked counts those of QoS 1 and 2.
	bytes, acked int
	// progressAt is when a retained send has last moved, or the wait has begun. checkAt is when checkHolds is due, 0 for never.
	progressAt, checkAt time.Duration
	// dueAt is the earliest dueAt in list.
	dueAt time.Duration
}

// endAt returns when live messages have to pass.
func (all *holds) endAt() time.Duration { return min(all.progressAt+maxHoldStall, all.dueAt) }

type waitingTopic struct {
	in *Hold
	// hasRetained: one of the messages was published with RETAIN, so a page may have a newer value.
	hasRetained bool
}

// NewFilter is a subscription that a SUBSCRIBE is about to add to the session.
type NewFilter struct {
	Filter  string
	NoLocal bool
}

type indexedFilter struct {
	filter  string
	in      *Hold
	noLocal bool
}

// BeginHold is called before the subscriptions of a SUBSCRIBE are made, with the filters that the session lacks. Give the
// result to ConfirmRetainedSend and StartRetainedSends. It may be nil.
func (t *Turn) BeginHold(filters []NewFilter) *Hold {
	if len(filters) == 0 || !t.env.Serving {
		return nil
	}
	all := &t.ensureRetainedSends().holds
	all.lastNumber++
	h := &Hold{filters: filters, open: 1, number: all.lastNumber, dueAt: math.MaxInt64}
	if all.list = append(all.list, h); all.byFilter != nil {
		all.index(h)
	}
	return h
}

func (all *holds) index(h *Hold) {
	for _, f := range h.filters {
		all.byFilter.Set(f.Filter, indexedFilter{filter: f.Filter, in: h, noLocal: f.NoLocal})
	}
}

// ensureByFilter returns byFilter, and builds it at the first call.
func (all *holds) ensureByFilter() *topic.Trie[indexedFilter] {
	if all.byFilter == nil {
		all.byFilter = &topic.Trie[indexedFilter]{Unordered: true}
		for _, h := range all.list {
			all.index(h)
		}
	}
	return all.byFilter
}

// setNoLocal changes the option of a new subscription. It ignores other filters.
func (all *holds) setNoLocal(filter string, noLocal bool) {
	if len(all.list) == 0 {
		return
	}
	if x := all.ensureByFilter().Find(filter); x != nil {
		x.noLocal = noLocal
	}
}

// removeFilter stops a filter from holding further messages. Those that wait already stay.
func (all *holds) removeFilter(filter string) {
	if len(all.list) > 0 {
		all.ensureByFilter().Delete(filter)
	}
}

// finishPart counts down Hold.open. h may be nil.
func (all *holds) finishPart(h *Hold) {
	if h != nil {
		h.open--
		all.hasFinished = all.hasFinished || h.open == 0
	}
}

// leaveHold records that no live message has to wait for r any more.
func (rs *retainedSends) leaveHold(r *RetainedSend) {
	rs.holds.finishPart(r.hold)
	r.hold = nil
}

// awaitedBy returns the hold in which a live message has to wait, or nil. If the copy is for the subscriptions of several,
// that is the oldest. isValue says that it replaces a retained message. rs and m may be nil.
func (rs *retainedSends) awaitedBy(m *Live, client string, isValue bool) (oldest *Hold) {
	if rs == nil || m == nil || len(rs.holds.list) == 0 {
		return nil
	}
	all := &rs.holds
	if h := all.byTopic[m.Message.Topic].in; h != nil || isValue {
		return h
	}
	others := 1 + m.Overlaps
	all.ensureByFilter().Match(m.Message.Topic, func(x indexedFilter) bool {
		if (!x.noLocal || m.Message.Publisher != client) && (m.Copies == nil || m.Copies.IsFor(m.Index, x.filter)) {
			if others--; oldest == nil || x.in.number < oldest.number {
				oldest = x.in
			}
		}
		return true
	})
	if others > 0 {
		return nil
	}
	return oldest
}

// holdLive lets a live message wait if it has to, and reports whether it does. d has the message of f. value and
// staysLive are the results of isReplacedBy.
func (t *Turn) holdLive(f *message.Fanout, d session.Delivery, live *Live, value, staysLive bool) bool {
	h := t.s.retainedSends.awaitedBy(live, t.env.Client.ID, value)
	if h == nil || !t.hasRoomToWait(&d) {
		return false
	}
	d.Message = f.Keep()
	if staysLive && !d.Retain {
		t.ready.Counts.Matched++
		t.keepWaiting(h, d)
	}
	d.Retain, d.Value = d.Retain || value, value
	t.keepWaiting(h, d)
	t.s.retainedSends.recordLive(live.ifRetained(), value)
	return true
}

// hasRoomToWait reports whether d and all that waits already could be offered at once without a loss. If not, it ends all
// holds, so that d is next. Only half of the queue's room may wait: the rest is for what comes while the client catches up.
func (t *Turn) hasRoomToWait(d *session.Delivery) bool {
	rs := t.s.retainedSends
	all := &rs.holds
	size := session.ContentBytes(d) + messageOverheadBytes
	if !t.mayWait(all.bytes+size) || d.QoS > 0 && !t.queueWouldTake(2*(all.acked+1), 2*(all.bytes+size)) {
		t.endHolds(rs, true)
		return false
	}
	return true
}

// keepWaiting adds a delivery, which must own its message, to a hold.
func (t *Turn) keepWaiting(h *Hold, d session.Delivery) {
	rs := t.s.retainedSends
	all := &rs.holds
	if all.bytes == 0 {
		all.progressAt, all.dueAt = t.env.Now, math.MaxInt64
	}
	if d.Message.ExpiryMs != nil { // the other half is for the time in which the client catches up
		h.dueAt = min(h.dueAt, t.env.Now+remainingExpiry(&d)/2)
		all.dueAt = min(all.dueAt, h.dueAt)
	}
	if all.checkAt == 0 || all.endAt() < all.checkAt {
		all.checkAt = t.wakeAfter(all.endAt() - t.env.Now)
	}
	d.Age, d.Message = t.env.Now-d.Age, rs.keep(t.env.Payloads, d.Message)
	h.waiting = append(h.waiting, d)
	if all.byTopic == nil {
		all.byTopic = map[string]waitingTopic{}
	}
	all.byTopic[d.Message.Topic] = waitingTopic{h, d.Message.Retain || all.byTopic[d.Message.Topic].hasRetained}
	t.countWaiting(all, &d, 1)
}

// queueWouldTake reports whether so much more fits into the limits at which the queue drops messages.
func (t *Turn) queueWouldTake(messages, bytes int) bool {
	if q := t.s.queue; q != nil {
		messages, bytes = messages+q.session.Queued(), bytes+q.session.QueuedBytes()
	}
	maxMessages, maxBytes := t.env.Client.dropLimits()
	return messages <= maxMessages && bytes <= maxBytes
}

func (t *Turn) countWaiting(all *holds, d *session.Delivery, sign int) {
	all.bytes += sign * (session.ContentBytes(d) + messageOverheadBytes)
	if d.QoS > 0 {
		all.acked += sign
		t.ready.Counts.Queued += sign
	}
}

// endHolds offers what has waited for the holds that are finished, or for all.
func (t *Turn) endHolds(rs *retainedSends, evenOpen bool) {
	all := &rs.holds
	if !evenOpen && !all.hasFinished {
		return
	}
	all.hasFinished, all.dueAt = false, math.MaxInt64
	all.list = slices.DeleteFunc(all.list, func(h *Hold) bool {
		if h.open > 0 && !evenOpen {
			all.dueAt = min(all.dueAt, h.dueAt)
			return false
		}
		for i := 0; all.byFilter != nil && i < len(h.filters); i++ {
			if latest, _ := all.byFilter.Lookup(h.filters[i].Filter); latest.in == h {
				all.byFilter.Delete(h.filters[i].Filter)
			}
		}
		t.offerWaiting(rs, h)
		t.s.queue.letCatchUp(t.env.Now)
		h.filters = nil
		return true
	})
}

func (t *Turn) offerWaiting(rs *retainedSends, h *Hold) {
	if len(h.waiting) == 0 {
		return
	}
	f := message.NewFanout(nil)
	defer f.Free()
	for _, kept := range h.waiting {
		delete(rs.holds.byTopic, kept.Message.Topic)
		t.countWaiting(&rs.holds, &kept, -1)
		d := t.afterWait(kept)
		d.Age = 0
		switch f.Reset(d.Message); {
		case d.Message != kept.Message && *d.Message.ExpiryMs == 0:
			t.lose(d.Message, Expired)
		case d.QoS == 0:
			t.OfferQoS0(f, d.Retain, d.Identifiers, nil)
		default:
			t.Offer(f, &d, nil)
		}
		rs.payloads.Release(kept.Message.Payload)
	}
	h.waiting = nil
}

// checkHolds lets live messages pass if the retained sends have stalled, or a message is due.
func (t *Turn) checkHolds(rs *retainedSends) {
	all := &rs.holds
	if all.checkAt = 0; all.bytes == 0 {
		return
	}
	if left := all.endAt() - t.env.Now; left > 0 {
		all.checkAt = t.wakeAfter(left)
		return
	}
	t.endHolds(rs, true)
}

// dropWaiting counts what has waited, when the connection ends.
func (t *Turn) dropWaiting(rs *retainedSends, reason Reason) {
	for _, h := range rs.holds.list {
		for i := range h.waiting {
			if t.countWaiting(&rs.holds, &h.waiting[i], -1); h.waiting[i].QoS > 0 {
				t.count(reason)
			} else {
				t.count(Closed)
			}
		}
	}
}

// HeldMessages returns how many messages of QoS 1 and 2 wait for retained ones.
func (s *Sender) HeldMessages() int {
	if s.retainedSends == nil {
		return 0
	}
	return s.retainedSends.holds.acked
}
