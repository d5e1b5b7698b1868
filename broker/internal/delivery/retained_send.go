package delivery

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/internal/payloads"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// retainedSends is the state of the retained sends of a transient session. A retained send brings a new subscription
// its retained messages; for a durable session its shard does that.
//
// The messages are read page by page (retained_send_read.go). They are sent one filter after the other in
// the order of the SUBACKs, while little else waits for the client (hasRoomForRetained). So a retained send
// of any length takes the memory of a few pages, and live messages and PINGRESP wait behind little
// of it.
//
// If a live message with RETAIN 1 arrives before the retained send has reached its topic, it replaces the retained message:
// it is delivered with RETAIN 1, and the send leaves the topic out ([MQTT-4.6.0-6]). A subscription that is not new gets it
// with RETAIN 0 first. If the client loses such a message after the page with its topic was requested, the send comes back
// to the topic at its end (retained_send_missed.go). Other live messages of new subscriptions wait (retained_first.go). One
// without RETAIN that does not wait makes the send leave its topic out too (retained_send_plain.go).
type retainedSends struct {
	// unfinished has all retained sends that have not ended. queue has those to read next, in order;
	// some may have ended.
	unfinished retainedSendSet
	queue      []*RetainedSend
	// unprobed are the retained sends that may begin, and for which it is unknown whether they have
	// messages. Most new subscriptions get none, so one request asks about many.
	unprobed []*RetainedSend
	// subscribing are the retained sends between AnnounceRetainedSend and ConfirmRetainedSend. Their subscriptions may
	// exist already.
	subscribing []*RetainedSend
	// filterBytes is the memory of the unfinished retained sends, pageBytes that of their pages, and
	// missedBytes that of their missed topics.
	filterBytes, pageBytes, missedBytes int
	// payloads has the large payloads of the pages, which pageBytes leaves out; nil before the first.
	payloads *payloads.Holder

	// current is the retained send whose turn it is, nil for none.
	current *RetainedSend
	// requesting: a Read is unanswered, or will be repeated at retryAt.
	requesting       bool
	retryAt, backoff time.Duration

	// Live messages go first, but retained messages get rounds: see hasRoomForRetained. roundMessages
	// is how many may still be sent in this round. The next round begins when the entry roundAfter is
	// sent. roundOutputBytes is the size up to which they may fill an output that is never empty.
	roundMessages, roundOutputBytes int
	roundAfter                      uint64

	live liveTopics
	// plainTopics is the sum of len(RetainedSend.plain).
	plainTopics int

	holds holds
}

// bytes estimates the memory of all retained sends.
func (rs *retainedSends) bytes() int {
	return rs.filterBytes + rs.pageBytes + rs.missedBytes + (len(rs.live.current)+len(rs.live.previous))*liveTopicBytes +
		rs.plainTopics*plainTopicBytes + rs.holds.bytes
}

// RetainedSend is the sending of retained messages for one subscription.
type RetainedSend struct {
	filter       string
	subscribedAt uint64              // when the subscription was made, in the time of Live.Stamp
	progress     *sendProgress       // nil until its first page is wanted
	plain        map[uint64]struct{} // hashes of the topics whose latest message had no RETAIN
	hold         *Hold               // nil unless live messages wait for it
	waiter       any                 // the argument of Prefetch, until the first page arrives
	index        int                 // position in retainedSends.unfinished
	bytes        int32               // memory of the filter
	ended        bool
	probeQueued  bool // it is or was in retainedSends.unprobed
	noLocal      bool // the subscription has No Local
	established  bool // the subscription has replaced another
	hasMissed    bool // the client has lost a live message that the retained send has to make up for
	isInForce    bool // its route has no gap, it has been probed, or SUBACK is sent: see LeaveToRetainedSends
	beforeSuback bool // it has begun although SUBACK is not sent yet: see Prefetch
}

// Filter returns the Topic Filter of the subscription. It needs no lock.
func (r *RetainedSend) Filter() string { return r.filter }

// activeRetainedSends returns nil if there are no retained sends, or the connection has ended.
func (t *Turn) activeRetainedSends() *retainedSends {
	if !t.env.Serving {
		return nil
	}
	return t.s.retainedSends
}

// AnnounceRetainedSend is called before a subscription is made. From now on live retained messages with a Stamp of at least
// since are recorded, and may replace messages of its retained send. established says that the session has the filter already.
// bytes is the memory to charge for it. Then call ConfirmRetainedSend or WithdrawRetainedSend.
func (t *Turn) AnnounceRetainedSend(filter string, noLocal, established bool, since uint64, bytes int) *RetainedSend {
	r := &RetainedSend{filter: filter, subscribedAt: since, noLocal: noLocal, established: established, bytes: int32(bytes)}
	if !t.env.Serving {
		return r
	}
	rs := t.ensureRetainedSends()
	rs.subscribing = append(rs.subscribing, r)
	return r
}

func (t *Turn) ensureRetainedSends() *retainedSends {
	if t.s.retainedSends == nil {
		t.s.retainedSends = new(retainedSends)
	}
	return t.s.retainedSends
}

// endAnnouncement returns nil if the connection has ended.
func (t *Turn) endAnnouncement(r *RetainedSend) *retainedSends {
	rs := t.activeRetainedSends()
	if rs != nil {
		rs.subscribing = slices.DeleteFunc(rs.subscribing, func(x *RetainedSend) bool { return x == r })
	}
	return rs
}

// ConfirmRetainedSend says that the subscription gets a retained send, which begins with StartRetainedSends.
// If the subscription replaces another, the earlier retained send ends.
func (t *Turn) ConfirmRetainedSend(r *RetainedSend, in *Hold, subscribedAt uint64, replaces bool) {
	rs := t.endAnnouncement(r)
	if rs == nil {
		return
	}
	if r.subscribedAt, r.hold = subscribedAt, in; in != nil {
		in.open++
	}
	if replaces {
		rs.endByFilter(r.filter)
	}
	rs.unfinished.add(r)
	rs.filterBytes += int(r.bytes)
}

// WithdrawRetainedSend says that the subscription gets no retained send. If it replaces another, the earlier one
// continues, so replacing a subscription loses no messages ([MQTT-3.8.4-4]).
func (t *Turn) WithdrawRetainedSend(r *RetainedSend) {
	rs := t.endAnnouncement(r)
	if rs == nil {
		return
	}
	rs.forgetPlain(r)
	t.continueRetainedSends()
}

// SetNoLocal must follow each subscription that replaces another, whatever its Retain Handling. Its retained send
// and its hold need the option to tell which subscriptions bring the client's own messages.
func (t *Turn) SetNoLocal(filter string, noLocal bool) {
	rs := t.activeRetainedSends()
	if rs == nil {
		return
	}
	if r := rs.unfinished.find(filter); r != nil {
		r.noLocal = noLocal
	}
	rs.holds.setNoLocal(filter, noLocal)
}

// PutInForce lets a subscription match before its retained send begins. Its route must have no gap: see LeaveToRetainedSends.
func (t *Turn) PutInForce(r *RetainedSend) { r.isInForce = true }

// StartRetainedSends begins the retained sends that waited for SUBACK, or ends them if the subscription failed.
func (t *Turn) StartRetainedSends(list []*RetainedSend, in *Hold, granted bool) {
	rs := t.activeRetainedSends()
	if rs == nil {
		return
	}
	rs.holds.finishPart(in)
	for _, r := range list {
		switch r.isInForce = true; {
		case r.beforeSuback:
			r.beforeSuback, r.waiter = false, nil
		case r.ended:
		case granted:
			t.enqueueRetainedSend(rs, r)
		default:
			rs.end(r)
		}
	}
	t.continueRetainedSends()
}

// Prefetch reads the first page of a SUBSCRIBE's retained sends before SUBACK is sent. So messages that are published after
// SUBACK arrive after a short retained send, with RETAIN 0. When the page has arrived, Ready.Prefetched has waiter, which must
// not be nil. Prefetch returns false if SUBACK should not wait, because other messages would have to be sent first.
func (t *Turn) Prefetch(list []*RetainedSend, waiter any) bool {
	rs, i := t.activeRetainedSends(), slices.IndexFunc(list, func(r *RetainedSend) bool { return !r.ended })
	if i < 0 || rs == nil || rs.current != nil || len(rs.queue) > 0 || !t.isNearlyIdle() {
		return false
	}
	r := list[i]
	r.beforeSuback, r.waiter = true, waiter
	rs.addUnprobed(list)
	t.enqueueRetainedSend(rs, r)
	t.continueRetainedSends()
	return true
}

// enqueueRetainedSend queues r. It removes those that have ended, so that the queue does not grow if a
// client subscribes again and again without reading.
func (t *Turn) enqueueRetainedSend(rs *retainedSends, r *RetainedSend) {
	if len(rs.queue) > 2*len(rs.unfinished.list) {
		rs.queue = slices.DeleteFunc(rs.queue, func(r *RetainedSend) bool { return r.ended })
	}
	rs.queue = append(rs.queue, r)
	rs.addUnprobed([]*RetainedSend{r})
	t.endRetainedRound(rs) // older messages of its topics may be queued
}

// addUnprobed adds retained sends to unprobed. Their subscriptions must be visible on every node.
func (rs *retainedSends) addUnprobed(list []*RetainedSend) {
	if len(rs.unprobed) > 2*len(rs.unfinished.list) {
		rs.unprobed = slices.DeleteFunc(rs.unprobed, func(r *RetainedSend) bool { return r.ended })
	}
	for _, r := range list {
		if !r.ended && !r.probeQueued {
			r.probeQueued = true
			rs.unprobed = append(rs.unprobed, r)
		}
	}
}

// takeUnprobed removes and returns as many unprobed retained sends as fit into one request.
func (rs *retainedSends) takeUnprobed() (list []*RetainedSend) {
	for bytes := 0; len(rs.unprobed) > 0 && len(list) < maxReadFilters && bytes < maxReadBytes; {
		r := rs.unprobed[0]
		rs.unprobed[0], rs.unprobed = nil, rs.unprobed[1:]
		if !r.ended {
			list, bytes = append(list, r), bytes+len(r.filter)
		}
	}
	return list
}

// CancelRetainedSend is called when a subscription is removed or refused. Its retained send ends, and its filter holds no
// further messages.
func (t *Turn) CancelRetainedSend(filter string) {
	if rs := t.s.retainedSends; rs != nil {
		rs.endByFilter(filter)
		rs.holds.removeFilter(filter)
		t.continueRetainedSends()
	}
}

// endByFilter ends the retained send of a filter, if there is one.
func (rs *retainedSends) endByFilter(filter string) {
	if r := rs.unfinished.find(filter); r != nil {
		rs.end(r)
	}
}

func (rs *retainedSends) end(r *RetainedSend) {
	r.ended = true
	rs.unfinished.remove(r)
	rs.filterBytes -= int(r.bytes)
	rs.forgetPlain(r)
	rs.leaveHold(r)
	if r.progress != nil {
		rs.dropPage(r)
		rs.forgetMissed(r)
	}
	if rs.current == r {
		rs.current = nil
	}
}

// continueRetainedSends sends retained messages, and then the live ones that have waited for them.
func (t *Turn) continueRetainedSends() {
	rs := t.activeRetainedSends()
	if rs == nil || t.isGated() {
		return
	}
	isIdle := t.sendPages(rs)
	if t.endHolds(rs, false); isIdle && len(rs.unfinished.list)+len(rs.subscribing)+len(rs.holds.list) == 0 {
		t.s.retainedSends = nil
	}
}

// sendPages sends retained messages while the client has room for them, and asks for the next page when one is
// finished. It returns true if no retained send is due.
func (t *Turn) sendPages(rs *retainedSends) (isIdle bool) {
	for t.hasRoomForRetained(rs) {
		switch r := rs.current; {
		case r != nil && r.progress.page != nil && r.beforeSuback:
			return false
		case r != nil && r.progress.page != nil:
			t.sendDelayed(false) // they may be older values
			t.sendNextRetained(rs, r)
		case rs.requesting:
			return false
		case r != nil && r.progress.from.Done && (!r.progress.revisiting || len(r.progress.missed) == 0):
			rs.finishPass(r)
		case r != nil:
			t.ready.Read, rs.requesting = rs.nextRead(), true
			return false
		case !rs.advance():
			return true
		}
	}
	return false
}

// advance makes the next retained send in the queue the current one. It returns false if there is
// none.
func (rs *retainedSends) advance() bool {
	for len(rs.queue) > 0 {
		r := rs.queue[0]
		rs.queue[0], rs.queue = nil, rs.queue[1:]
		if !r.ended {
			r.ensureProgress()
			rs.current = r
			return true
		}
	}
	return false
}

// isNearlyIdle reports whether little waits for the client.
func (t *Turn) isNearlyIdle() bool {
	return t.env.Out.Pending() < retainedOutputBytes && t.s.Queued() == 0
}

// hasRoomForRetained reports whether a retained message may be sent. Live messages go first. But a
// client that is behind all the time must get its retained messages too, so they get a round
// whenever it has read through its queue once.
func (t *Turn) hasRoomForRetained(rs *retainedSends) bool {
	if t.env.Out.Pending() >= max(retainedOutputBytes, rs.roundOutputBytes) {
		return false
	}
	if t.s.Queued() == 0 {
		return true
	}
	s := t.s.queue.session
	if s.ValueBytes() > t.env.Client.MaxQueuedBytes/retainedRoundDivisor {
		return false
	}
	if rs.roundMessages == 0 && s.FirstQueued() > rs.roundAfter {
		rs.roundMessages = max(s.Queued()/retainedRoundDivisor, 1)
	}
	return rs.roundMessages > 0
}

// endRetainedRound makes retained messages wait for all that is in the queue now.
func (t *Turn) endRetainedRound(rs *retainedSends) {
	if rs.roundMessages = 0; t.s.queue != nil {
		rs.roundAfter = t.s.queue.session.LastSeq()
	}
}

// extendRetainedOutput is called when the client has read a part of its output. It makes room for
// some retained messages, even if the output is never empty.
func (t *Turn) extendRetainedOutput() {
	rs := t.s.retainedSends
	if rs == nil {
		return
	}
	limit := t.env.MaxOutputBytes
	if b := &t.env.Burst; b.OutputGrows && b.HasMemory {
		limit = max(limit, b.Bytes)
	}
	rs.roundOutputBytes = min(t.env.Out.Pending(), limit) + retainedOutputBytes/retainedRoundDivisor
}

// sendNextRetained sends the next message of the page of r, or drops the page if it has to be read
// again.
func (t *Turn) sendNextRetained(rs *retainedSends, r *RetainedSend) {
	p := r.progress.page
	m := p.messages[0]
	if p.liveCount < rs.live.forgotten || !t.sendRetained(rs, r, m) {
		if rs.dropPage(r); !p.isRevisit {
			r.progress.from = session.RetainedCursor{After: r.progress.lastSent}
		}
		return
	}
	if !p.isRevisit {
		r.progress.lastSent, rs.holds.progressAt = m.Topic, t.env.Now
	}
	rs.payloads.Release(m.Payload)
	if p.messages[0], p.messages = nil, p.messages[1:]; len(p.messages) == 0 {
		rs.dropPage(r)
	}
}

// sendRetained sends a retained message of the page of r ([MQTT-3.3.1-8],
// [MQTT-3.8.3-3]), unless the client has this message or a newer one. It reports false if
// that is unknown: then the page must be read again.
//
// When the page was read, every message that had reached the registers and matched the
// subscription had been delivered live. So there are three cases:
//
//   - No live message of the topic has arrived: the client gets this message.
//   - One from the same publisher has arrived: the client has this message or a newer one,
//     because the messages of one publisher reach register and subscribers in the same order.
//   - Only messages from other publishers have arrived: this message was matched before the
//     subscription was made. It is newer than the live messages that had arrived when the
//     page was requested, because the read waited for messages that were on their way then.
//     Against later ones the order is unknown.
//
// If the client has lost a message of the topic since the page was requested, the retained send comes back
// to it.
func (t *Turn) sendRetained(rs *retainedSends, r *RetainedSend, m *shoalpb.Message) bool {
	page := r.progress.page
	if lost, missed := r.progress.missed[m.Topic]; lost > page.liveCount || page.isRevisit && !missed {
		return true
	}
	live := rs.live.latestSince(hashOf(r.filter, m.Topic), page.sub.Born)
	switch waiting := rs.holds.byTopic[m.Topic]; {
	case page.sub.NoLocal && m.Publisher == t.env.Client.ID, r.endsPlain(m.Topic):
	case live == nil && waiting.hasRetained: // these were matched before this subscription was made, and must not follow it
		t.deliverRetained(rs, page, m, true, waiting.in)
	case live == nil:
		t.deliverRetained(rs, page, m, true, nil)
	case rs.live.latestSince(hashOf(r.filter, m.Topic, m.Publisher), page.sub.Born) != nil:
	case live.count > page.liveCount:
		return false
	default:
		in, isFirst := waiting.in, live.valueStamp < page.sub.Born
		if in == nil && !isFirst && r.hold != nil && r.hold.filters != nil && !r.established {
			in = r.hold
		}
		t.deliverRetained(rs, page, m, isFirst || page.sub.Retain, in)
	}
	rs.clearMissed(r, m.Topic)
	return true
}

// deliverRetained queues a message of a page, or puts it into the output, or drops and counts it. With a hold, it
// waits there like a live message.
func (t *Turn) deliverRetained(rs *retainedSends, page *retainedPage, m *shoalpb.Message, retain bool, in *Hold) {
	t.ready.Counts.Matched++
	if !t.env.mayReceive(m) {
		t.count(NotAuthorized)
		return
	}
	d := session.Delivery{
		QoS: min(uint8(m.Qos), page.sub.QoS), Retain: retain, Value: true, Age: t.env.Now - page.arrivedAt,
		Identifiers: identifiers(page.sub.ID), Message: m,
	}
	switch {
	case in != nil && t.hasRoomToWait(&d):
		t.keepWaiting(in, d)
	case d.QoS == 0:
		t.writeRequestedQoS0(&d)
	case rs.roundMessages > 0 && session.ContentBytes(&d) <= t.env.Client.MaxQueuedBytes: // the queue may be full
		t.enqueueUnlimited(&d)
	default:
		t.enqueue(&d)
	}
	if rs.roundMessages--; rs.roundMessages <= 0 {
		t.endRetainedRound(rs)
	}
}
