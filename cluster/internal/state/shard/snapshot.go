package shard

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets the retained messages of a SUBSCRIBE come before the live messages that its new subscriptions bring. Those wait
// in the session's row, and are then delivered as if they had just come. Package delivery does the same for transient sessions.

// snapshot is one SUBSCRIBE, until the client has its retained messages.
type snapshot struct {
	filters []string // of its new subscriptions
	// firstReplay and lastReplay enclose the numbers of its replays.
	firstReplay, lastReplay uint64
	// pagesEnd is the number of the queue entry behind its latest page, 0 before the first.
	pagesEnd uint64
	waiting  []waitingCopy
}

// waitingCopy is a live message that waits for a snapshot.
type waitingCopy struct {
	message *shoalpb.Message
	from    *queue.Origin
	atMs    uint64
	qos     uint8
	retain  bool
}

// snapshots are those of one session, oldest first.
type snapshots struct {
	list []*snapshot
	// movedMs is when a page was last queued or acknowledged, or the wait began.
	movedMs uint64
	// dueMs is when one of the messages that wait will have spent half of its lifetime.
	dueMs uint64
	// byTopic says where messages of a topic wait. All later ones must wait there too.
	byTopic map[string]*snapshot
	// messages and bytes count what waits, and queued and queuedBytes the part with QoS 1 and 2.
	messages, bytes, queued, queuedBytes int
}

// endMs returns when the messages that wait have to pass.
func (all *snapshots) endMs() uint64 { return min(all.movedMs+maxReplayStallMs, all.dueMs) }

// snapshotTable finds the sessions whose waiting messages may be due.
type snapshotTable struct {
	// count is the number of sessions with snapshots.
	count int
	// waiting has the sessions with waiting messages. None of these has to pass before checkMs.
	waiting map[*session]struct{}
	checkMs uint64
	// moved has the sessions that releaseSnapshots has to look at.
	moved map[*session]struct{}
}

func newSnapshotTable() snapshotTable {
	return snapshotTable{waiting: map[*session]struct{}{}, moved: map[*session]struct{}{}, checkMs: body.Never}
}

// snapshots returns nil if s has none.
func (s *session) snapshots() *snapshots {
	if s.extra == nil {
		return nil
	}
	return s.extra.snapshots
}

func (m *machine) ensureSnapshots(s *session) *snapshots {
	x := s.ensureExtra()
	if x.snapshots == nil {
		x.snapshots = &snapshots{}
		m.snapshots.count++
	}
	return x.snapshots
}

// beginSnapshot follows a SUBSCRIBE that has added filters, and begun the replays from the number firstReplay on.
func (m *machine) beginSnapshot(s *session, filters []string, firstReplay uint64) {
	all := m.ensureSnapshots(s)
	if len(all.list) < maxSnapshots {
		all.list = append(all.list, &snapshot{firstReplay: firstReplay})
	}
	last := all.list[len(all.list)-1]
	last.filters, last.lastReplay = append(last.filters, filters...), m.nextReplay
}

// hasPagesAhead reports whether a replay of x has yet to queue retained messages.
func (x *snapshot) hasPagesAhead(s *session) bool {
	return slices.ContainsFunc(s.replays(), func(r *replay) bool { return x.has(r) && !r.awaitsTail() })
}

func (x *snapshot) has(r *replay) bool { return x.firstReplay <= r.id && r.id <= x.lastReplay }

// delays reports whether a copy with this QoS could come before a retained message of x. One of QoS 1 or 2 follows the
// pages in the queue. One of QoS 0 bypasses the queue, and so waits until the client has acknowledged them.
func (x *snapshot) delays(s *session, qos uint8) bool {
	isUnread := x.pagesEnd > 0 && s.queue.Len() > 0 && !s.queue.HasPassed(x.pagesEnd-1)
	return qos == 0 && isUnread || x.hasPagesAhead(s)
}

// awaitedBy returns the snapshot that a copy has to wait for, or nil. If it is for the subscriptions of several, that is the
// oldest. A copy that is also for an older subscription does not wait, nor does one that replaces a retained message.
func (m *machine) awaitedBy(f *match, message *shoalpb.Message) (oldest *snapshot) {
	s := f.session
	all := s.snapshots()
	if x := all.byTopic[message.Topic]; x != nil || m.replacesRetained(f, message) {
		return x
	}
	others := 1 + f.overlaps
	for _, x := range all.list {
		had := others
		for _, filter := range x.filters {
			if topic.MatchOne(filter, message.Topic) && f.isBroughtBy(filter, message) {
				others--
			}
		}
		if oldest == nil && others < had && (len(x.waiting) > 0 || x.delays(s, f.qos)) {
			oldest = x
		}
	}
	if others > 0 {
		return nil
	}
	return oldest
}

// isBroughtBy reports whether the copy is for the session's subscription with this filter, which matches the message.
func (f *match) isBroughtBy(filter string, message *shoalpb.Message) bool {
	s := f.session
	i, has := s.subs.find(filter)
	return has && f.isFor(s.subs[i]) && (s.subs[i].options&optNoLocal == 0 || message.Publisher != s.client)
}

// mayAwaitSnapshot reports whether some copy of a message with this topic may have to wait.
func (s *session) mayAwaitSnapshot(name string) bool {
	all := s.snapshots()
	return all != nil && (all.byTopic[name] != nil || slices.ContainsFunc(all.list, func(x *snapshot) bool {
		return slices.ContainsFunc(x.filters, func(filter string) bool { return topic.MatchOne(filter, name) })
	}))
}

// awaitSnapshot lets a copy wait if it has to, and reports whether it does. The replays learn of a retained message at
// once, so that no page brings it before an older message that waits. They learn of any other only when it is delivered, so
// that a page still brings the retained message of its topic.
func (m *machine) awaitSnapshot(f *match, message *shoalpb.Message) bool {
	s := f.session
	if s.snapshots() == nil || f.from.IsShared() {
		return false
	}
	x := m.awaitedBy(f, message)
	if m.noteSnapshotsMoved(s, x != nil && !s.hasWaiting()); x == nil {
		return false
	}
	c := waitingCopy{message: message, from: f.from, atMs: m.now.Clock, qos: f.qos, retain: f.retain}
	if !m.hasRoomToWait(s, &c) {
		if m.endSnapshots(s); !s.hasWaiting() { // otherwise it has to follow those
			return false
		}
	}
	if message.Retain {
		isValue := m.replacesRetained(f, message)
		if m.mustStayLive(f, message) {
			m.keepWaiting(s, x, c)
		}
		c.retain = c.retain || isValue
		m.noteLatest(s, message)
		m.noteLiveQueued(f, message, isValue, 0)
	}
	m.keepWaiting(s, x, c)
	return true
}

// hasRoomToWait reports whether c may wait besides all that waits for s already. It must not depend on what other sessions
// have got of the same message, because replicas visit them in different orders. Only half of the queue's room may wait: the
// rest is for what comes while the client catches up.
func (m *machine) hasRoomToWait(s *session, c *waitingCopy) bool {
	all, size := s.snapshots(), body.ContentBytes(c.message)
	return all.bytes+c.bytes() <= maxWaitingBytes/m.snapshots.count &&
		(c.qos == 0 || m.queues.FitsOwnLimits(m.handle(s), 2*(all.queued+1), 2*(all.queuedBytes+size)))
}

func (c *waitingCopy) bytes() int {
	return body.ContentBytes(c.message) + 4*len(c.from.List()) + waitingOverheadBytes
}

func (m *machine) keepWaiting(s *session, x *snapshot, c waitingCopy) {
	all := s.snapshots()
	if all.messages == 0 {
		all.byTopic, all.dueMs, m.snapshots.waiting[s] = map[string]*snapshot{}, body.Never, struct{}{}
	}
	x.waiting = append(x.waiting, c)
	all.index(x, &c)
	all.count(&c, 1)
	if at := all.endMs(); at < m.snapshots.checkMs {
		if m.snapshots.checkMs = at; m.eff != nil {
			m.eff.DeadlineMoved = true
		}
	}
}

// index records that c waits for x. Only half of its lifetime may pass so: the rest is for the time in which the client catches up.
func (all *snapshots) index(x *snapshot, c *waitingCopy) {
	all.byTopic[c.message.Topic] = x
	if lifetime := c.message.ExpiryMs; lifetime != nil {
		all.dueMs = min(all.dueMs, c.atMs+*lifetime/2)
	}
}

func (all *snapshots) count(c *waitingCopy, sign int) {
	all.messages += sign
	all.bytes += sign * c.bytes()
	if c.qos > 0 {
		all.queued += sign
		all.queuedBytes += sign * body.ContentBytes(c.message)
	}
}

// waitingFor returns how many messages wait to enter the queue of s, and their size.
func (s *session) waitingFor() (messages, bytes int) {
	if all := s.snapshots(); all != nil {
		return all.queued, all.queuedBytes
	}
	return 0, 0
}

// hasWaiting reports whether any live message waits for a snapshot of s.
func (s *session) hasWaiting() bool { return s.snapshots() != nil && s.snapshots().messages > 0 }

// waitsOn reports whether a live message of this topic waits for a snapshot of s.
func (s *session) waitsOn(name string) bool {
	return s.hasWaiting() && s.snapshots().byTopic[name] != nil
}

// notePage records that r has queued a page, or has passed topics without a message for s.
func (m *machine) notePage(s *session, r *replay, isEmpty bool) {
	all := s.snapshots()
	if all == nil {
		return
	}
	for _, x := range all.list {
		if x.has(r) && !isEmpty {
			x.pagesEnd = s.queue.EndSeq()
		}
	}
	m.noteSnapshotsMoved(s, true)
}

// noteSnapshotsMoved lets releaseSnapshots look at s. isProgress says that the client has come closer to the end of its
// retained messages.
func (m *machine) noteSnapshotsMoved(s *session, isProgress bool) {
	all := s.snapshots()
	if all == nil {
		return
	}
	m.touch(s)
	m.snapshots.moved[s] = struct{}{}
	if isProgress {
		all.movedMs = m.now.Clock
	}
}

// endSnapshots lets live messages pass from the end of this command on.
func (m *machine) endSnapshots(s *session) {
	if all := s.snapshots(); all != nil {
		m.noteSnapshotsMoved(s, false)
		for _, x := range all.list {
			x.lastReplay, x.pagesEnd = 0, 0
		}
	}
}

// endStalledSnapshots ends the snapshots that have made no progress for maxReplayStallMs while messages wait for them, and
// those whose messages are due.
func (m *machine) endStalledSnapshots() {
	t := &m.snapshots
	if m.now.Clock < t.checkMs || m.sessions.loading != nil {
		return
	}
	t.checkMs = body.Never
	for s := range t.waiting {
		if at := s.snapshots().endMs(); at <= m.now.Clock {
			m.endSnapshots(s)
		} else {
			t.checkMs = min(t.checkMs, at)
		}
	}
}

// releaseSnapshots delivers what need not wait any more. It follows each command and proposal, and takes the sessions in an
// order that all replicas share, because it numbers bodies.
func (m *machine) releaseSnapshots() {
	if len(m.snapshots.moved) == 0 {
		return
	}
	moved := slices.SortedFunc(maps.Keys(m.snapshots.moved), func(a, b *session) int { return strings.Compare(a.client, b.client) })
	for _, s := range moved {
		if !m.isPaused() && m.sessions.loading == nil { // otherwise the session must not change, and a stall ends the wait
			m.release(s)
		}
		delete(m.snapshots.moved, s)
	}
}

// release delivers the messages that no snapshot of s delays any more, and forgets the snapshots that are over.
func (m *machine) release(s *session) {
	all := s.snapshots()
	if all == nil {
		return
	}
	had := all.messages
	all.list = slices.DeleteFunc(all.list, func(x *snapshot) bool {
		isOver := !x.delays(s, 0)
		if !isOver && x.delays(s, 1) {
			return false
		}
		for len(x.waiting) > 0 && (isOver || x.waiting[0].qos > 0) {
			c := x.waiting[0]
			x.waiting[0], x.waiting = waitingCopy{}, x.waiting[1:]
			all.count(&c, -1)
			m.deliverWaiting(s, &c)
		}
		return isOver
	})
	if all.messages < had {
		m.indexWaiting(s)
	}
	if len(all.list) == 0 {
		s.extra.snapshots = nil
		m.snapshots.count--
	}
}

// indexWaiting must follow the removal of waiting messages.
func (m *machine) indexWaiting(s *session) {
	all := s.snapshots()
	clear(all.byTopic)
	all.dueMs = body.Never
	for _, x := range all.list {
		for i := range x.waiting {
			all.index(x, &x.waiting[i])
		}
	}
	if all.messages == 0 {
		all.byTopic = nil
		delete(m.snapshots.waiting, s)
	}
}

// deliverWaiting ignores the limits of the queue: the message had room when it came.
func (m *machine) deliverWaiting(s *session, c *waitingCopy) {
	var b *body.Body
	f := match{session: s, from: c.from, qos: c.qos, retain: c.retain, isMoved: true, hasWaited: true}
	m.deliverCopy(&b, body.Remaining(c.message, c.atMs, m.now.Clock), &f)
	if m.eff != nil && c.qos == 0 {
		m.eff.Waited = true
	}
}

// detachSnapshots ends the snapshots of a connection that ends. Its messages of QoS 0 end with it.
func (m *machine) detachSnapshots(s *session) {
	all := s.snapshots()
	if all == nil {
		return
	}
	m.endSnapshots(s)
	for _, x := range all.list {
		x.waiting = slices.DeleteFunc(x.waiting, func(c waitingCopy) bool {
			if c.qos > 0 {
				return false
			}
			if all.count(&c, -1); m.eff != nil {
				m.eff.Detached = append(m.eff.Detached, Lost{Client: s.client, Message: c.message})
			}
			return true
		})
	}
	m.indexWaiting(s)
}

// discardSnapshots forgets the snapshots of a session that ends, with the messages that wait for them.
func (m *machine) discardSnapshots(s *session) {
	if s.snapshots() != nil {
		s.extra.snapshots = nil
		m.snapshots.count--
		delete(m.snapshots.waiting, s)
	}
}

func (all *snapshots) record(row *shoalpb.SessionRow) {
	if all == nil {
		return
	}
	row.SnapshotsMovedMs = all.movedMs
	for _, x := range all.list {
		r := &shoalpb.SnapshotRow{Filters: x.filters, FirstReplay: x.firstReplay, LastReplay: x.lastReplay, PagesEnd: x.pagesEnd}
		for _, c := range x.waiting {
			r.Waiting = append(r.Waiting, &shoalpb.WaitingCopy{Message: c.message, Qos: uint32(c.qos), Retain: c.retain, Identifiers: c.from.List(), AtMs: c.atMs})
		}
		row.Snapshots = append(row.Snapshots, r)
	}
}

// restoreSnapshots gives s the snapshots of a row.
func (m *machine) restoreSnapshots(s *session, rows []*shoalpb.SnapshotRow, movedMs uint64) {
	for _, r := range rows {
		all := m.ensureSnapshots(s)
		x := &snapshot{filters: r.Filters, firstReplay: r.FirstReplay, lastReplay: r.LastReplay, pagesEnd: r.PagesEnd}
		all.list, all.movedMs = append(all.list, x), movedMs
		for _, c := range r.Waiting {
			kept := waitingCopy{message: c.Message, atMs: c.AtMs, qos: uint8(c.Qos), retain: c.Retain}
			if len(c.Identifiers) > 0 {
				kept.from = &queue.Origin{IDs: c.Identifiers}
			}
			m.keepWaiting(s, x, kept)
		}
	}
}
