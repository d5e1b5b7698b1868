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
// retained. If the replays stall, or what waits would overflow or expire, live messages pass.

// Snapshot is one SUBSCRIBE of a transient session, until its replays have passed all topics.
type Snapshot struct {
	filters []NewFilter
	// open counts its replays that have topics ahead, plus one until SUBACK.
	open    int
	number  uint64             // ascends with the SUBSCRIBEs
	waiting []session.Delivery // in order; Age is when the wait began
	dueAt   time.Duration      // when one of waiting will have spent half of its lifetime
}

// snapshots are those of a session. The zero value has none.
type snapshots struct {
	list       []*Snapshot
	lastNumber uint64
	// hasFinished: one of list has nothing open.
	hasFinished bool
	// byFilter has the new subscriptions that still exist. It is nil until it is needed, because most snapshots end before that.
	byFilter *topic.Trie[indexedFilter]
	// byTopic says where messages of a topic wait. All later ones must wait there too.
	byTopic map[string]waitingTopic
	// bytes is the size of all that waits, and acked counts those of QoS 1 and 2.
	bytes, acked int
	// progressAt is when a replay has last moved, or the wait has begun. checkAt is when checkSnapshots is due, 0 for never.
	progressAt, checkAt time.Duration
	// dueAt is the earliest dueAt in list.
	dueAt time.Duration
}

// endAt returns when live messages have to pass.
func (all *snapshots) endAt() time.Duration { return min(all.progressAt+maxReplayStall, all.dueAt) }

type waitingTopic struct {
	in *Snapshot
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
	in      *Snapshot
	noLocal bool
}

// BeginSnapshot is called before the subscriptions of a SUBSCRIBE are made, with the filters that the session lacks. Give the
// result to ConfirmReplay and StartReplays. It may be nil.
func (t *Turn) BeginSnapshot(filters []NewFilter) *Snapshot {
	if len(filters) == 0 || !t.env.Serving {
		return nil
	}
	all := &t.ensureReplays().snapshots
	all.lastNumber++
	s := &Snapshot{filters: filters, open: 1, number: all.lastNumber, dueAt: math.MaxInt64}
	if all.list = append(all.list, s); all.byFilter != nil {
		all.index(s)
	}
	return s
}

func (all *snapshots) index(s *Snapshot) {
	for _, f := range s.filters {
		all.byFilter.Set(f.Filter, indexedFilter{filter: f.Filter, in: s, noLocal: f.NoLocal})
	}
}

// ensureByFilter returns byFilter, and builds it at the first call.
func (all *snapshots) ensureByFilter() *topic.Trie[indexedFilter] {
	if all.byFilter == nil {
		all.byFilter = &topic.Trie[indexedFilter]{Unordered: true}
		for _, s := range all.list {
			all.index(s)
		}
	}
	return all.byFilter
}

// setNoLocal changes the option of a new subscription. It ignores other filters.
func (all *snapshots) setNoLocal(filter string, noLocal bool) {
	if len(all.list) == 0 {
		return
	}
	if x := all.ensureByFilter().Find(filter); x != nil {
		x.noLocal = noLocal
	}
}

// removeFilter stops a filter from holding further messages. Those that wait already stay.
func (all *snapshots) removeFilter(filter string) {
	if len(all.list) > 0 {
		all.ensureByFilter().Delete(filter)
	}
}

// finishPart counts down Snapshot.open. s may be nil.
func (all *snapshots) finishPart(s *Snapshot) {
	if s != nil {
		s.open--
		all.hasFinished = all.hasFinished || s.open == 0
	}
}

// leaveSnapshot records that no live message has to wait for r any more.
func (rs *replayState) leaveSnapshot(r *Replay) {
	rs.snapshots.finishPart(r.snapshot)
	r.snapshot = nil
}

// awaitedBy returns the snapshot that a live message has to wait for, or nil. If the copy is for the subscriptions of several,
// that is the oldest. isValue says that it replaces a retained message. rs and m may be nil.
func (rs *replayState) awaitedBy(m *Live, client string, isValue bool) (oldest *Snapshot) {
	if rs == nil || m == nil || len(rs.snapshots.list) == 0 {
		return nil
	}
	all := &rs.snapshots
	if s := all.byTopic[m.Message.Topic].in; s != nil || isValue {
		return s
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

// awaitSnapshot lets a live message wait if it has to, and reports whether it does. d has the message of f. value and
// staysLive are the results of isReplacedBy.
func (t *Turn) awaitSnapshot(f *message.Fanout, d session.Delivery, live *Live, value, staysLive bool) bool {
	s := t.s.replays.awaitedBy(live, t.env.Client.ID, value)
	if s == nil || !t.hasRoomToWait(&d) {
		return false
	}
	d.Message = f.Keep()
	if staysLive && !d.Retain {
		t.ready.Counts.Matched++
		t.keepWaiting(s, d)
	}
	d.Retain, d.Value = d.Retain || value, value
	t.keepWaiting(s, d)
	t.s.replays.recordLive(live.ifRetained(), value)
	return true
}

// hasRoomToWait reports whether d and all that waits already could be offered at once without a loss. If not, it ends all
// snapshots, so that d is next. Only half of the queue's room may wait: the rest is for what comes while the client catches up.
func (t *Turn) hasRoomToWait(d *session.Delivery) bool {
	rs := t.s.replays
	all := &rs.snapshots
	size := session.ContentBytes(d) + messageOverheadBytes
	if !t.mayWait(all.bytes+size) || d.QoS > 0 && !t.queueWouldTake(2*(all.acked+1), 2*(all.bytes+size)) {
		t.endSnapshots(rs, true)
		return false
	}
	return true
}

// keepWaiting adds a delivery, which must own its message, to a snapshot.
func (t *Turn) keepWaiting(s *Snapshot, d session.Delivery) {
	rs := t.s.replays
	all := &rs.snapshots
	if all.bytes == 0 {
		all.progressAt, all.dueAt = t.env.Now, math.MaxInt64
	}
	if d.Message.ExpiryMs != nil { // the other half is for the time in which the client catches up
		s.dueAt = min(s.dueAt, t.env.Now+remainingExpiry(&d)/2)
		all.dueAt = min(all.dueAt, s.dueAt)
	}
	if all.checkAt == 0 || all.endAt() < all.checkAt {
		all.checkAt = t.wakeAfter(all.endAt() - t.env.Now)
	}
	d.Age, d.Message = t.env.Now-d.Age, rs.keep(t.env.Payloads, d.Message)
	s.waiting = append(s.waiting, d)
	if all.byTopic == nil {
		all.byTopic = map[string]waitingTopic{}
	}
	all.byTopic[d.Message.Topic] = waitingTopic{s, d.Message.Retain || all.byTopic[d.Message.Topic].hasRetained}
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

func (t *Turn) countWaiting(all *snapshots, d *session.Delivery, sign int) {
	all.bytes += sign * (session.ContentBytes(d) + messageOverheadBytes)
	if d.QoS > 0 {
		all.acked += sign
		t.ready.Counts.Queued += sign
	}
}

// endSnapshots offers what has waited for the snapshots that are finished, or for all.
func (t *Turn) endSnapshots(rs *replayState, evenOpen bool) {
	all := &rs.snapshots
	if !evenOpen && !all.hasFinished {
		return
	}
	all.hasFinished, all.dueAt = false, math.MaxInt64
	all.list = slices.DeleteFunc(all.list, func(s *Snapshot) bool {
		if s.open > 0 && !evenOpen {
			all.dueAt = min(all.dueAt, s.dueAt)
			return false
		}
		for i := 0; all.byFilter != nil && i < len(s.filters); i++ {
			if latest, _ := all.byFilter.Lookup(s.filters[i].Filter); latest.in == s {
				all.byFilter.Delete(s.filters[i].Filter)
			}
		}
		t.offerWaiting(rs, s)
		t.s.queue.letCatchUp(t.env.Now)
		s.filters = nil
		return true
	})
}

func (t *Turn) offerWaiting(rs *replayState, s *Snapshot) {
	if len(s.waiting) == 0 {
		return
	}
	f := message.NewFanout(nil)
	defer f.Free()
	for _, kept := range s.waiting {
		delete(rs.snapshots.byTopic, kept.Message.Topic)
		t.countWaiting(&rs.snapshots, &kept, -1)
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
	s.waiting = nil
}

// checkSnapshots lets live messages pass if the replays have stalled, or a message is due.
func (t *Turn) checkSnapshots(rs *replayState) {
	all := &rs.snapshots
	if all.checkAt = 0; all.bytes == 0 {
		return
	}
	if left := all.endAt() - t.env.Now; left > 0 {
		all.checkAt = t.wakeAfter(left)
		return
	}
	t.endSnapshots(rs, true)
}

// dropWaiting counts what has waited, when the connection ends.
func (t *Turn) dropWaiting(rs *replayState, reason Reason) {
	for _, s := range rs.snapshots.list {
		for i := range s.waiting {
			if t.countWaiting(&rs.snapshots, &s.waiting[i], -1); s.waiting[i].QoS > 0 {
				t.count(reason)
			} else {
				t.count(Closed)
			}
		}
	}
}

// AwaitingSnapshots returns how many messages of QoS 1 and 2 wait for retained ones.
func (s *Sender) AwaitingSnapshots() int {
	if s.replays == nil {
		return 0
	}
	return s.replays.snapshots.acked
}
