package shard

import (
	"fmt"
	"math"
	"slices"
	"unique"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/live"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replay brings a durable session the retained messages that match a subscription
// (MQTT 5 §3.8.4), in pages. Each page is committed together with the place where the next
// one begins. So a replay continues under a new leader or on a new connection, and no topic
// comes twice.
type replay struct {
	id  uint64
	sub *subscription
	// The next page begins after the topic after. group is AllRegisters; before
	// stream.FormatRegisters, it is the shard whose topics come next.
	group uint32
	after string
	// shared keeps the text of after, for all replays that stand at the same topic: see stand.
	shared unique.Handle[string]
	// live has the topics that the replay has not reached yet, and of which the session got
	// a newly published retained message since the replay began.
	live live.Topics
	// needs is the size of a message that did not fit into the queue. It is a hint for
	// Replays and not part of the state.
	needs int
	// most is how many entries the replay may fill the queue with. full: it has, and waits for
	// the client. Both are hints like needs.
	most int
	full bool
	// nextSeq and dropped are those of the session after the last page: see turnRoom. stuck: a page was refused, and
	// the owed topics are read before the next one. These are hints, too.
	nextSeq, dropped uint64
	stuck            bool
}

// AllRegisters is the group of a replay that goes through the topics of all shards in one order, that of
// topic.CompareNames. So it does not matter if topics move to another shard meanwhile.
const AllRegisters = math.MaxUint32

// takes reports whether the session gets a retained message. It does not if the message has
// expired, or if it is the client's own and the subscription has No Local ([MQTT-3.8.3-3]).
func (r *replay) takes(s *session, message *shoalpb.Message) bool {
	expired := message.ExpiryMs != nil && *message.ExpiryMs == 0
	return !expired && !r.isOwn(s, message)
}

// isOwn reports whether a message is the client's own and the subscription has No Local.
func (r *replay) isOwn(s *session, message *shoalpb.Message) bool {
	return r.sub.options&optNoLocal != 0 && message.Publisher == s.client
}

// stand sets after. Thousands of replays may wait behind one topic of 64 KB.
func (r *replay) stand(after string) {
	r.shared = unique.Make(after)
	r.after = r.shared.Value()
}

func (r *replay) row() *shoalpb.ReplayRow {
	row := &shoalpb.ReplayRow{Id: r.id, Subscription: r.sub.row(), Group: r.group, After: r.after}
	r.live.Record(row)
	return row
}

// replays manages the replays of all sessions. It owns the numbers of replays; each replay
// is part of its session's row.
type replays struct {
	*core
	queues     *queues
	nextReplay uint64
	// replaying is the number of sessions with replays.
	replaying int
}

// replayFor begins a replay if Retain Handling asks for it (MQTT 5 §3.8.3.1) and the node
// has named a group to begin with. The new replay replaces a running one. If none begins, a
// running one continues with the new options, so replacing a subscription loses no message
// ([MQTT-3.8.4-4]).
func (rs *replays) replayFor(s *session, sub *subscription, retainHandling uint32, existed bool, group uint32) {
	if group == 0 || retainHandling >= 2 || existed && retainHandling == 1 {
		return
	}
	rs.end(s, sub)
	rs.nextReplay++
	x := s.more()
	rs.replaying += isSet(len(x.replays) == 0)
	sub.options |= optReplays
	x.replays = append(x.replays, &replay{id: rs.nextReplay, sub: sub, group: group, most: replayQueue, nextSeq: s.queue.NextSeq, dropped: x.dropped})
	rs.queues.weighReplay(s)
}

// end ends the replay of a subscription, if there is one. The caller has touched s.
func (rs *replays) end(s *session, sub *subscription) {
	if sub.options&optReplays != 0 {
		rs.endAll(s, func(of *subscription) bool { return of == sub })
	}
}

// endAll ends the replays of all subscriptions that gone selects. A session may have thousands, so
// they are ended together if possible. The caller has touched s.
func (rs *replays) endAll(s *session, gone func(*subscription) bool) {
	if !s.replays() {
		return
	}
	s.extra.replays = slices.DeleteFunc(s.extra.replays, func(r *replay) bool {
		if !gone(r.sub) {
			return false
		}
		r.sub.options &^= optReplays
		rs.book.CountNoted(rs.payerOf(s), -r.live.Bytes())
		return true
	})
	if len(s.extra.replays) == 0 {
		s.extra.replays = nil
		rs.replaying--
		rs.queues.tellReplayed(s)
		delete(rs.queues.roomy, s)
	}
	rs.queues.weighReplay(s)
}

// waitsFor reports whether r has not reached a topic yet, or has to come back to it. The topic may have no
// retained message.
func (rs *replays) waitsFor(r *replay, name string) bool {
	if !topic.MatchOne(r.sub.filter.name, name) {
		return false
	}
	if r.live.Owes(name) {
		return true
	}
	if r.group == AllRegisters {
		return topic.CompareNames(name, r.after) > 0
	}
	group := rs.cfg.RegisterOf(name)
	return group > r.group || group == r.group && name > r.after
}

// isValue reports whether a copy of a new message takes the place of the topic's retained
// message in a running replay. It does if the replay has not reached the topic yet and no
// earlier message has taken that place. It is then delivered with RETAIN 1, and the page
// leaves the topic out.
func (rs *replays) isValue(f *match, message *shoalpb.Message) bool {
	s := f.session
	if s.extra == nil || !message.Retain || len(message.Payload) == 0 || rs.format < stream.FormatOrder {
		return false
	}
	return slices.ContainsFunc(s.extra.replays, func(r *replay) bool {
		if !f.isFor(r.sub) || !rs.waitsFor(r, message.Topic) || rs.format >= stream.FormatCharges && r.isOwn(s, message) {
			return false
		}
		return r.live.Find(message.Topic).MayBeValue()
	})
}

// seenLive records in the replays that f is for that a new message with RETAIN was queued. given
// says whether it took the place of the topic's retained message, body is its number. The caller has
// touched the session.
func (rs *replays) seenLive(f *match, message *shoalpb.Message, given bool, body uint64) {
	s := f.session
	if s.extra == nil {
		return
	}
	for _, r := range s.extra.replays {
		if !f.isFor(r.sub) {
			continue
		}
		before := r.live.Bytes()
		switch {
		case rs.format < stream.FormatOrder:
			if topic.MatchOne(r.sub.filter.name, message.Topic) {
				r.live.Age(message.Topic)
				r.live.AddOfAnybody(message.Topic)
			}
		case !rs.waitsFor(r, message.Topic):
		case rs.format < stream.FormatRegisters:
			r.live.Age(message.Topic)
			r.live.Add(message.Topic, message.Publisher, rs.applied, given)
		case rs.mayNote(s, r, message):
			name := rs.noteOf(r, message)
			if r.live.Add(name, message.Publisher, rs.applied, given); rs.format >= stream.FormatFlow {
				r.live.Queued(name, body)
			}
		}
		rs.book.CountNoted(rs.payerOf(s), r.live.Bytes()-before)
	}
}

// mayNote makes r forget what came if it remembers too much. It returns false if it must not remember the topic
// of a message either. All replays may wait for clients that are away, and get the same messages. So a user has a
// share of what they may remember, and above it each session only a little.
func (rs *replays) mayNote(s *session, r *replay, message *shoalpb.Message) bool {
	most := rs.noteRoom(s)
	// A message counts only after all sessions have got it.
	if rs.format >= stream.FormatCharges && live.Size(rs.noteOf(r, message), message.Publisher) > most && !r.live.Owes(message.Topic) {
		r.live.Forget(rs.applied)
		return false
	}
	r.live.Bound(most, rs.applied)
	return true
}

// noteRoom returns how many bytes each replay of s may remember. It may owe as many.
func (rs *replays) noteRoom(s *session) int {
	most := live.MaxBytes
	if p := rs.payerOf(s); rs.format >= stream.FormatCharges && p.Noted >= userNoted && !rs.book.MayNote(max(rs.bounds.HeldBytes/notedPart, leastNoted), p) {
		most = fewNoted
	}
	return most / len(s.extra.replays)
}

// noteOf returns the name under which r remembers the topic of a message.
func (rs *replays) noteOf(r *replay, message *shoalpb.Message) string {
	if rs.format < stream.FormatCharges {
		return message.Topic
	}
	return r.live.Key(message.Topic)
}

// missedLive records in the replays that f is for that a new message with RETAIN did not fit into the queue.
func (rs *replays) missedLive(f *match, message *shoalpb.Message) {
	s := f.session
	if s.extra == nil || rs.format < stream.FormatRegisters {
		return
	}
	for _, r := range s.extra.replays {
		if f.isFor(r.sub) && rs.waitsFor(r, message.Topic) {
			rs.file.Touch(s)
			before := r.live.Bytes()
			if rs.mayNote(s, r, message) {
				r.live.Missed(rs.noteOf(r, message), message.Publisher, rs.applied)
			}
			if rs.format >= stream.FormatFlow {
				r.live.Refused(rs.noteOf(r, message))
			}
			rs.book.CountNoted(rs.payerOf(s), r.live.Bytes()-before)
		}
	}
}

// joins reports whether a message whose effective QoS is 0 must go through the session's
// queue. It must if QoS 0 messages of a replay wait there, or if a replay has not reached
// its topic. All others bypass the queue.
func (rs *replays) joins(s *session, name string) bool {
	if !s.attached() {
		return false
	}
	if s.queue.HasVolatile() {
		return true
	}
	return s.extra != nil && slices.ContainsFunc(s.extra.replays, func(r *replay) bool { return rs.waitsFor(r, name) })
}

// takePage adds a page of a replay to the session's queue. It ignores a page that does not
// begin where the replay stands: if two leaders propose the same page, only one is used.
//
// A replay that has begun before stream.FormatRegisters begins anew, with a page without messages.
func (rs *replays) takePage(s *session, c *shoalpb.Page) {
	r := s.findReplay(c.Replay)
	if r != nil && c.Group == OwedTopics && rs.format >= stream.FormatFlow {
		rs.takeOwed(s, r, c)
		return
	}
	if r != nil && r.group < OwedTopics && c.Group == AllRegisters && len(c.Messages) == 0 {
		rs.file.Touch(s)
		r.group, r.after = AllRegisters, ""
		rs.queues.weighReplay(s)
		return
	}
	if r == nil || r.group != c.Group || r.after != c.After {
		return
	}
	taken, passed := rs.choosePage(s, r, c)
	owed, ok := rs.lacking(s, r, c, passed)
	if !ok {
		r.stuck = r.live.OwesAny()
		rs.queues.weighReplay(s)
		return
	}
	if !rs.enqueuePage(s, r, taken, c.Force) {
		return
	}
	noted := r.live.Bytes()
	for _, name := range owed {
		r.live.Owe(name)
	}
	for _, message := range c.Messages[:passed] {
		if !r.live.Owes(message.Topic) {
			r.live.Passed(message.Topic)
		}
	}
	rs.book.CountNoted(rs.payerOf(s), r.live.Bytes()-noted)
	switch {
	case passed == len(c.Messages):
		r.group = c.NextGroup
		r.stand(c.NextAfter)
	case passed > 0:
		r.stand(c.Messages[passed-1].Topic)
		if r.group != AllRegisters {
			r.group = rs.cfg.RegisterOf(r.after)
		}
	}
	if r.group == 0 {
		rs.finishPass(s, r)
	}
	rs.queues.weighReplay(s)
}

// enqueuePage adds the chosen messages of a page to the queue, and touches s. It returns false if they do not fit.
func (rs *replays) enqueuePage(s *session, r *replay, taken []replayed, force bool) bool {
	if force = force && rs.format >= stream.FormatFlow; !force && !rs.fits(s, r, taken) {
		rs.queues.weighReplay(s)
		return false
	}
	rs.file.Touch(s)
	for _, x := range taken {
		var b *body.Body
		flag := queue.Flag(min(uint8(x.message.Qos), r.sub.options.qos()))
		if x.retain {
			flag |= queue.Retain
		}
		if rs.format >= stream.FormatFlow {
			flag |= queue.Value
		}
		if force && body.ContentBytes(x.message) <= rs.queues.limitsOf(s).bytes {
			rs.queues.add(s, &b, x.message, r.sub.from, flag)
		} else {
			rs.queues.enqueue(s, &b, x.message, r.sub.from, flag)
		}
	}
	if len(taken) > 0 || force {
		beginTurn(s)
	}
	return true
}

// replayed is a message of a page that the session gets.
type replayed struct {
	message *shoalpb.Message
	retain  bool // the RETAIN flag to send
}

// choosePage returns the messages of a page that the session gets, and how many messages of
// the page are dealt with. It stops at the first message for which it cannot tell whether
// the session has got a newer one of the topic. The leader reads the rest again later.
//
// The leader began to read the page at entry c.ReadIndex or later. It waited until all
// retained messages that were on their way had reached their registers, read the page, and
// then waited like this once more. So there are four cases. Since the replay began, the
// session has got, of this topic:
//
//   - No new message. This one was matched before the subscription was visible. The session
//     gets it.
//   - A message of the same publisher. It was this one or a newer one, because the messages
//     of one publisher reach the register and the subscribers in the same order. The
//     session does not get it again.
//   - Messages of others, the last one not after c.ReadIndex. These had reached the
//     register before the page was read, so this message is newer. The session gets it.
//   - Messages of others, the last one later. This message may be older or newer.
//
// If the queue has lost the last one, and that came later, the replay comes back to the topic: see lacking.
func (rs *replays) choosePage(s *session, r *replay, c *shoalpb.Page) (taken []replayed, passed int) {
	for i, message := range c.Messages {
		if !r.takes(s, message) {
			continue
		}
		t := r.live.Find(message.Topic)
		switch {
		case t == nil:
			taken = append(taken, replayed{message, true})
		case t.IsFrom(message.Publisher), t.IsMissed(c.ReadIndex) && r.group == AllRegisters:
		case c.ReadIndex == 0 || t.Last > c.ReadIndex:
			return taken, i
		default:
			taken = append(taken, replayed{message, !t.Given || r.sub.options&optRetainAsPublished != 0})
		}
	}
	return taken, len(c.Messages)
}

// fits reports whether the queue has room for the chosen messages of a page. New messages
// may have come since the page was read, and a replay must not push them out. A single
// message fits into an empty queue whatever its size. An empty selection always fits, even
// if the queue is longer than its limit.
func (rs *replays) fits(s *session, r *replay, taken []replayed) bool {
	if len(taken) == 0 {
		return true
	}
	size := 0
	for _, x := range taken {
		size += body.ContentBytes(x.message)
	}
	r.needs = 0
	alone := s.queue.Len() == 0 && len(taken) == 1
	if rs.queues.hasRoom(s, len(taken), size) || alone && rs.queues.mayQueue(s) {
		return true
	}
	r.needs = body.ContentBytes(taken[0].message)
	return false
}

// Replay is a replay that can continue.
type Replay struct {
	Client string
	ID     uint64
	// Filter is the Topic Filter. The next page begins after the topic After, in the
	// registers of Group: AllRegisters, or, before stream.FormatRegisters, those of a shard. With
	// OwedTopics it has the topics of Machine.Owed.
	Filter string
	Group  uint32
	After  string
	// Messages and Bytes are how much the queue has room for. Messages may be 0.
	Messages, Bytes int
	// Force: the queue is full, and takes the page if that says so.
	Force bool
	// Route is the number of the subscription's route change. No page may be read before
	// that change is visible.
	Route uint64
	// Index is the index of the state. Live reports whether the session has got new
	// messages of topics that the replay has not reached yet.
	Index uint64
	Live  bool
}

// Replays visits one replay of each session whose queue has room for a page, in no order.
// If the session's user has no room left in the queues, Messages is 0. That may change when
// other sessions do. While the cluster pauses there are none.
func (rs *replays) Replays(yield func(Replay) bool) {
	if rs.paused != 0 {
		return
	}
	for s := range rs.queues.roomy {
		if !yield(rs.stateOf(s, s.extra.replays[0])) {
			return
		}
	}
}

// stateOf describes a replay of s.
func (rs *replays) stateOf(s *session, r *replay) Replay {
	room, bytes, force := rs.queues.replayRoom(s)
	if free := rs.queues.queueRoom(s); force { // as much as any connected client may have
		room = min(room, max(free, queue.MinSendable))
	} else {
		room = min(room, free)
	}
	group := r.group
	if r.stuck {
		group = OwedTopics
	}
	return Replay{
		Client: s.client, ID: r.id, Filter: r.sub.filter.name, Group: group, After: r.after,
		Messages: max(room, 0), Bytes: bytes, Force: force,
		Route: r.sub.filter.route, Index: rs.applied, Live: r.live.Len() > 0,
	}
}

// restoreReplays restores the replays of a session.
func (rs *replays) restoreReplays(s *session, rows []*shoalpb.ReplayRow) error {
	for _, row := range rows {
		i, ok := s.subs.find(row.Subscription.GetFilter())
		if !ok || row.Group == 0 {
			return fmt.Errorf("replay %d of %q: %w", row.Id, row.Subscription.GetFilter(), statefile.ErrCorrupt)
		}
		x := &replay{id: row.Id, sub: s.subs[i], group: row.Group, most: replayQueue, nextSeq: s.queue.NextSeq, dropped: s.more().dropped}
		x.stand(row.After)
		x.sub.options |= optReplays
		x.live = live.Restore(row)
		rs.book.CountNoted(rs.payerOf(s), x.live.Bytes())
		s.more().replays = append(s.more().replays, x)
	}
	rs.replaying += isSet(len(rows) > 0)
	rs.queues.weighReplay(s)
	return nil
}
