package shard

import (
	"fmt"
	"math"
	"slices"
	"unique"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/live"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// replay sends a durable session the retained messages that match a subscription (MQTT 5 §3.8.4), in
// pages. Each page is committed together with the position of the next one. So a replay continues under
// a new leader or on a new connection, and no topic comes twice.
type replay struct {
	id  uint64
	sub *subscription
	// The next page begins after the topic after. group is AllRegisters; in a
	// replay that began in format 1, it is the shard whose topics come next.
	group uint32
	after string
	// afterHandle keeps the interned text of after alive: see setAfter.
	afterHandle unique.Handle[string]
	// live has the topics that the replay has not reached yet, and of which the session got
	// a newly published retained message since the replay began.
	live live.Topics
	// established: the subscription is older than the replay, or than the connection. See mustStayLive.
	established bool
	// pending: the subscription matches no message yet. See replay_pending.go.
	pending bool
	// The replay relies on some of the records tailFrom <= n < tailTo: see replay_tail.go.
	tailFrom, tailTo uint64
	// The fields below are hints for Replays, and are not replicated.
	//
	// neededBytes is the size of a message that did not fit into the queue.
	neededBytes int
	// fillLimit is how many entries the replay may fill the queue with. filled: it has done so, and
	// waits for the client.
	fillLimit int
	filled    bool
	// nextSeq and dropped are the session's values after the last page: see busyQueueRoom. owedFirst: a
	// page was refused, so the owed topics are read before the next one.
	nextSeq, dropped uint64
	owedFirst        bool
	// misses counts the pages in a row that have referred to a body which the session could not get.
	misses int
}

// AllRegisters is the group of a replay that goes through the topics of all shards in one order, that of
// topic.CompareNames. So it does not matter if topics move to another shard meanwhile.
const AllRegisters = math.MaxUint32

// accepts reports whether the session gets a retained message. It does not if the message has
// expired, if it is the client's own and the subscription has No Local ([MQTT-3.8.3-3]), or if it
// would follow a newer message without RETAIN.
func (r *replay) accepts(s *session, message *shoalpb.Message) bool {
	expired := message.ExpiryMs != nil && *message.ExpiryMs == 0
	return !expired && !r.isOwn(s, message) && !r.live.EndsPlain(message.Topic)
}

// isOwn reports whether a message is the client's own and the subscription has No Local.
func (r *replay) isOwn(s *session, message *shoalpb.Message) bool {
	return r.sub.options&optNoLocal != 0 && message.Publisher == s.client
}

// setAfter sets after, and interns the string: thousands of replays may wait behind one topic of 64 KB.
func (r *replay) setAfter(after string) {
	r.afterHandle = unique.Make(after)
	r.after = r.afterHandle.Value()
}

func (r *replay) row() *shoalpb.ReplayRow {
	row := &shoalpb.ReplayRow{Id: r.id, Subscription: r.sub.row(), Group: r.group, After: r.after, TailFrom: r.tailFrom, TailTo: r.tailTo}
	row.Established, row.Pending = r.established, r.pending
	r.live.Record(row)
	return row
}

// beginReplay begins a replay if Retain Handling asks for it (MQTT 5 §3.8.3.1) and the node
// has named a group to begin with. The new replay replaces a running one. If none begins, a
// running one continues with the new options, so replacing a subscription loses no message
// ([MQTT-3.8.4-4]). It returns the new replay, or nil.
func (m *machine) beginReplay(s *session, sub *subscription, retainHandling uint32, existed bool, group uint32) *replay {
	if group == 0 || retainHandling >= 2 || existed && retainHandling == 1 {
		return nil
	}
	m.endReplay(s, sub)
	x := s.ensureExtra()
	m.replaying += boolToInt(len(x.replays) == 0)
	sub.options |= optReplays
	r := m.newReplay(s, sub, group, existed && m.rules.LiveStaysLive)
	x.replays = append(x.replays, r)
	return r
}

func (m *machine) newReplay(s *session, sub *subscription, group uint32, established bool) *replay {
	m.nextReplay++
	return &replay{
		id: m.nextReplay, sub: sub, group: group, established: established,
		fillLimit: firstReplayFill, nextSeq: s.queue.EndSeq(), dropped: s.extra.dropped,
	}
}

// endReplay ends the replay of a subscription, if there is one. The caller has touched s.
func (m *machine) endReplay(s *session, sub *subscription) {
	if sub.options&optReplays != 0 {
		m.endReplays(s, func(of *subscription) bool { return of == sub })
	}
}

// endReplays ends the replays of all subscriptions that gone selects. A session may have thousands, so
// they are ended together if possible. The caller has touched s.
func (m *machine) endReplays(s *session, gone func(*subscription) bool) {
	if !s.hasReplays() {
		return
	}
	s.extra.replays = slices.DeleteFunc(s.extra.replays, func(r *replay) bool {
		if !gone(r.sub) {
			return false
		}
		r.sub.options &^= optReplays
		m.quotas.CountNoted(m.payerOf(s), -r.live.Bytes())
		return true
	})
	if m.noteSnapshotsMoved(s, false); len(s.extra.replays) == 0 {
		s.extra.replays = nil
		m.replaying--
		m.notifyReplayed(s)
	}
}

// applyPage adds a page of a replay to the session's queue. It ignores a page that does not begin at
// the replay's position: if two leaders propose the same page, only one is used.
//
// An empty page for AllRegisters restarts a replay that began in format 1.
func (m *machine) applyPage(c *shoalpb.Page) {
	s := m.sessions.byClient[c.Client]
	if s == nil {
		return
	}
	r := s.findReplay(c.Replay)
	if r == nil {
		return
	}
	m.touch(s) // even a page that is refused changes the hints
	r.pending = false
	if c.Group == OwedTopics && m.rules.OwedTopics {
		m.addOwedPage(s, r, c)
		return
	}
	if r.group < OwedTopics && c.Group == AllRegisters && len(c.Messages) == 0 {
		r.group, r.after = AllRegisters, ""
		return
	}
	if r.group != c.Group || r.after != c.After {
		return
	}
	taken, passed := m.selectFromPage(s, r, c)
	m.cacheLeftOut(s, c, taken)
	owed, ok := m.missingTopics(s, r, c, passed)
	if !ok {
		r.owedFirst = r.live.OwesAny()
		return
	}
	if !m.enqueuePage(s, r, c, taken) {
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
	m.quotas.CountNoted(m.payerOf(s), r.live.Bytes()-noted)
	switch {
	case passed == len(c.Messages):
		r.group = c.NextGroup
		r.setAfter(c.NextAfter)
	case passed > 0:
		r.setAfter(c.Messages[passed-1].Topic)
		if r.group != AllRegisters {
			r.group = m.cfg.RegisterOf(r.after)
		}
	}
	if r.group == 0 {
		m.finishPass(s, r)
	}
}

// enqueuePage adds the chosen messages of a page to the queue. It returns false if they do not fit, or if a body is gone.
func (m *machine) enqueuePage(s *session, r *replay, c *shoalpb.Page, taken []pageMessage) bool {
	if !m.findBodies(s, c, taken) {
		r.misses++
		return false
	}
	force, headOnly := c.Force && m.rules.ForcedPages, refersToCache(taken)
	if !force && !m.pageFits(s, r, taken) {
		return false
	}
	r.misses = 0
	for i := range taken {
		x := &taken[i]
		flag := queue.Flag(min(uint8(x.message.Qos), r.sub.options.qos()))
		if s.connector() != nil { // as in forConnectors
			flag = max(flag, 1)
		}
		if x.retain {
			flag |= queue.Retain
		}
		if m.rules.ProtectedValues {
			flag |= queue.Value
		}
		// pageFits has only estimated the room on disk, and no message of the page may be refused.
		h, e := m.handle(s), backlog.Entry{Message: x.message, From: r.sub.from, Flag: flag}
		switch {
		case headOnly && x.size() <= m.queues.Limits(h).Bytes:
			m.forceHeadEntry(s, &x.body, e)
		case (force || m.queues.Spill(h)) && x.size() <= m.queues.Limits(h).Bytes:
			x.body = m.forceEntry(s, e)
			r.relyOnNewest(s)
		default:
			m.enqueue(s, &x.body, e)
		}
	}
	m.cacheQueued(s, taken)
	m.notePage(s, r, len(taken) == 0)
	if len(taken) > 0 || force {
		s.beginTurn()
	}
	return true
}

// pageMessage is a message of a page that the session gets.
type pageMessage struct {
	message *shoalpb.Message
	retain  bool // the RETAIN flag to send
	// body is set from the start if the page refers to it, and otherwise once the message is in a head.
	body *body.Body
}

func (x pageMessage) size() int {
	_, _, size := messageInfo(x.body, x.message)
	return size
}

// selectFromPage returns the messages of a page that the session gets, and how many messages of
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
// If the queue has lost the last one, and that came later, the replay comes back to the topic: see
// missingTopics.
func (m *machine) selectFromPage(s *session, r *replay, c *shoalpb.Page) (taken []pageMessage, passed int) {
	for i, message := range c.Messages {
		if !r.accepts(s, message) {
			continue
		}
		t := r.live.Find(message.Topic)
		switch {
		case t == nil && c.ReadIndex == 0 && s.waitsOn(message.Topic): // the message may be newer than one that waits
			return taken, i
		case t == nil:
			taken = append(taken, pageMessage{message: message, retain: true})
		case t.IsFrom(message.Publisher), t.IsMissed(c.ReadIndex) && r.group == AllRegisters:
		case c.ReadIndex == 0 || t.Last > c.ReadIndex:
			return taken, i
		default:
			taken = append(taken, pageMessage{message: message, retain: !t.Given || r.sub.options&optRetainAsPublished != 0})
		}
	}
	return taken, len(c.Messages)
}

// pageFits reports whether the queue has room for the chosen messages of a page. New messages
// may have come since the page was read, and a replay must not push them out. A single
// message fits into an empty queue whatever its size. An empty selection always fits, even
// if the queue is longer than its limit.
func (m *machine) pageFits(s *session, r *replay, taken []pageMessage) bool {
	if len(taken) == 0 {
		return true
	}
	size := 0
	for _, x := range taken {
		size += x.size()
	}
	r.neededBytes = 0
	alone := s.queue.Len() == 0 && len(taken) == 1
	if m.queues.Fits(m.handle(s), len(taken), size) || alone && m.queues.Room(m.handle(s)) > 0 {
		return true
	}
	r.neededBytes = taken[0].size()
	return false
}

// Replay is a replay that can continue.
type Replay struct {
	Client string
	ID     uint64
	// Filter is the Topic Filter. The next page begins after the topic After, in the
	// registers of Group: AllRegisters, or, if it began in format 1, those of a shard. With
	// OwedTopics it has the topics of Machine.Owed.
	Filter string
	Group  uint32
	After  string
	// Messages and Bytes are how much the queue has room for. Messages may be 0.
	Messages, Bytes int
	// Force: the queue is full, and accepts the page only with Page.Force.
	Force bool
	// Route is the number of the subscription's route change. No page may be read before
	// that change is visible.
	Route uint64
	// Index is the index of the state. Live reports whether the session has got new
	// messages of topics that the replay has not reached yet.
	Index uint64
	Live  bool
}

// Replays visits one replay of each session whose queue has room for a page, in no order. If the
// session's user has no quota left, Messages is 0; that may change without any change to this session.
// There are no replays while the cluster is paused, or while a backup is loaded: they would miss the
// retained messages that are still to come.
func (m *machine) Replays(yield func(Replay) bool) {
	if m.isPaused() || m.sessions.loading != nil {
		return
	}
	for s := range m.hints.replayReady {
		if !yield(m.replayState(s, s.extra.replays[0])) {
			return
		}
	}
}

// replayState describes a replay of s.
func (m *machine) replayState(s *session, r *replay) Replay {
	room, bytes, force := m.replayRoom(s)
	if free := m.queues.Room(m.handle(s)); force { // as much as any connected client may have
		room = min(room, max(free, queue.MinSendable))
	} else {
		room = min(room, free)
	}
	room, bytes = m.queues.LightRoom(m.handle(s), room, bytes)
	group := r.group
	if r.owedFirst {
		group = OwedTopics
	}
	return Replay{
		Client: s.client, ID: r.id, Filter: r.sub.filter.name, Group: group, After: r.after,
		Messages: max(room, 0), Bytes: bytes, Force: force,
		Route: m.routeNumber(r.sub.filter), Index: m.applied, Live: r.live.Len() > 0 || s.hasWaiting(),
	}
}

// restoreReplays restores the replays of a session.
func (m *machine) restoreReplays(s *session, rows []*shoalpb.ReplayRow) error {
	for _, row := range rows {
		i, ok := s.subs.find(row.Subscription.GetFilter())
		if !ok || row.Group == 0 {
			return fmt.Errorf("replay %d of filter %q has no subscription or no position: %w", row.Id, row.Subscription.GetFilter(), statefile.ErrCorrupt)
		}
		x := &replay{id: row.Id, sub: s.subs[i], group: row.Group, fillLimit: firstReplayFill, nextSeq: s.queue.EndSeq(), dropped: s.ensureExtra().dropped}
		x.setAfter(row.After)
		x.tailFrom, x.tailTo, x.established, x.pending = row.TailFrom, row.TailTo, row.Established, row.Pending
		x.sub.options |= optReplays
		x.live = live.Restore(row)
		m.quotas.CountNoted(m.payerOf(s), x.live.Bytes())
		s.ensureExtra().replays = append(s.ensureExtra().replays, x)
	}
	m.replaying += boolToInt(len(rows) > 0)
	return nil
}

// ReplayOf returns the replay that Replays would visit for a client, or false if there is none.
func (m *machine) ReplayOf(client string) (Replay, bool) {
	if !m.Replaying(client) || m.isPaused() {
		return Replay{}, false
	}
	s := m.sessions.byClient[client]
	return m.replayState(s, s.extra.replays[0]), true
}

// NewReplays returns up to most replays of a client that have not begun.
func (m *machine) NewReplays(client string, most int) (list []Replay) {
	if !m.Replaying(client) || m.isPaused() {
		return nil
	}
	s := m.sessions.byClient[client]
	for _, r := range s.extra.replays {
		if r.group == AllRegisters && r.after == "" && len(list) < most {
			list = append(list, m.replayState(s, r))
		}
	}
	return list
}

// Replaying reports whether a client's session is getting retained messages now. The result
// is false while its queue is too full for them, which may last: it depends on the client.
func (m *machine) Replaying(client string) bool {
	_, roomy := m.hints.replayReady[m.sessions.byClient[client]]
	return roomy
}

// notifyReplayed notifies the session's connection that no replay is under way.
func (m *machine) notifyReplayed(s *session) {
	if m.eff != nil && s.attached() {
		m.eff.Replayed = append(m.eff.Replayed, Superseded{s.owner.node, s.owner.boot, s.client, s.conn})
	}
}

// replayRoom returns how many messages and bytes a page for s may have, by the limits of its own queue.
// force is as for busyQueueRoom.
func (m *machine) replayRoom(s *session) (messages, bytes int, force bool) {
	r, l, queued, size := s.extra.replays[0], m.queues.Limits(m.handle(s)), s.queue.Len(), s.queue.Bytes()
	if r.awaitsTail() {
		return 0, 0, false
	}
	waiting, waitingBytes := s.waitingFor()
	l.Messages, l.Bytes = max(l.Messages-waiting, 1), max(l.Bytes-waitingBytes, 1) // they keep their room
	most := min(r.fillLimit, l.Messages)
	messages, bytes = most-queued, max(l.Bytes-size, boolToInt(queued == 0))
	if m.rules.ProtectedValues && m.handle(s).DropsOldest() { // leave half of the queue to new messages, which cannot push these out
		values, valueBytes := s.queue.UnsentValues()
		messages, bytes = min(messages, max(l.Messages/2, queue.MinSendable)-values), min(bytes, max(l.Bytes/2, 1)-valueBytes)
	}
	if queued > most/2 || queued > 0 && l.Bytes-size < r.neededBytes || messages <= 0 || bytes <= 0 {
		return m.busyQueueRoom(s, r)
	}
	return messages, bytes, false
}
