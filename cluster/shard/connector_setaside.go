package shard

import (
	"slices"
	"strings"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps the messages that the target of a connector has rejected. Operators know them by their numbers in the
// queue. A record in the tail has the number that it will get in the head: see skipNumbers.

// isSetAside reports whether s has the rejected messages of a connector.
func (s *session) isSetAside() bool { return mqtt.IsConnector(s.client) && s.connector() == nil }

// setAsideCount returns how many rejected messages s has.
func (s *session) setAsideCount() int {
	if t := s.tail(); t != nil {
		return s.queued() - removedRecords(t.marks.Removed).count(0, t.spool.End())
	}
	return s.queued()
}

// lastSetAside returns the number of the newest message that s has got.
func (s *session) lastSetAside() uint64 {
	if t := s.tail(); t != nil {
		return s.queue.NextSeq - 1 + t.spool.End() - t.spool.Cursor()
	}
	return s.queue.NextSeq - 1
}

// skipNumbers must be called when the cursor has passed the records from an offset on, and they got no numbers.
func (t *tail) skipNumbers(offset uint64) {
	if cursor := t.spool.Cursor(); cursor > offset && t.session.isSetAside() {
		t.session.queue.NextSeq += cursor - offset
	}
}

// setAside moves entries that were sent from the queue of s to that of its rejected messages. The command brings the
// messages, because those of the entries may have been evicted from memory. The caller has touched s.
//
// Messages for which there is no room are dropped, so that they do not hold up good ones. Only a queue that blocks
// must lose nothing: then the command is refused.
func (m *machine) setAside(s *session, entries []*shoalpb.ConnectorEntry) *shoalpb.Answer {
	removed := 0
	if rejects := m.sessions.byClient[s.connector().SetAside]; rejects != nil {
		if removed = rejects.queued() - rejects.setAsideCount(); s.blocks() && m.setAsideLimit(s, rejects, removed) != "" {
			return refuse(shoalpb.Code_CODE_QUOTA)
		}
	}
	for _, e := range entries {
		if e.Seq != 0 { // otherwise it has come to a bridge from the other broker
			if e.Seq > s.queue.SentHi || s.queue.Find(e.Seq) == nil {
				continue
			}
			m.finishEntry(s, e.Seq)
			m.counters.Acked++
		}
		rejects := m.rejectsOf(s)
		if limit := m.setAsideLimit(s, rejects, removed); limit == "" || s.blocks() {
			m.addBeyondLimits(rejects, e.Message)
		} else {
			m.file.Touch(rejects)
			m.refuseEntry(rejects, e.Message, limit)
		}
	}
	m.updateBlocking(s)
	if m.advanceWindow(s, 0) {
		m.notifyReady(s)
	}
	return nil
}

// setAsideLimit returns the limit that the rejected messages of s have reached, "" for none. removed is how many
// records of rejects do not count. Before format 14 the connector's node checks the limits.
func (m *machine) setAsideLimit(s, rejects *session, removed int) QueueLimit {
	switch l := m.configuredLimits(s); {
	case !m.rules.SetAsideLimits || rejects.queued() == 0:
	case rejects.queued()-removed >= l.messages:
		return LimitMessages
	case rejects.queuedBytes()-removed*(rejects.queuedBytes()/rejects.queued()) >= l.bytes:
		return LimitBytes
	case !m.queueFits(rejects, 1, 0) && (rejects.tail() != nil || !m.mayStartTail(rejects)):
		return m.sharedLimit(rejects)
	}
	return ""
}

// yieldSetAside drops the oldest parts of rejected messages while a connector's queue, or a shorter one, is about to run
// out of disk.
func (m *machine) yieldSetAside() {
	for _, t := range m.tails.list {
		name := t.session.client
		if !t.session.isSetAside() || m.tailsAreFrozen() {
			continue
		}
		if owner := m.sessions.byClient[name[:strings.LastIndexByte(name, '/')]]; owner == nil || owner.blocks() {
			continue
		}
		needsRoom := func(other *tail) bool {
			s := other.session
			return other.len() > 0 && !s.isSetAside() && (s.connector() != nil || other.charged < t.charged) && m.diskRoom(s) <= m.tails.sizes.partBytes
		}
		for t.len() > 0 && slices.ContainsFunc(m.tails.list, needsRoom) {
			m.loseRecords(t, t.spool.RemoveFront(), string(LimitDisk))
			m.chargeTails()
		}
	}
}

// rejectsOf returns the session with the rejected messages of s, and creates it if there is none. The caller has touched s.
func (m *machine) rejectsOf(s *session) *session {
	state := s.connector()
	// Before the name is chosen, because a client of an older version may have a session with that name.
	if rejects := m.sessions.byClient[state.SetAside]; state.SetAside != "" && rejects != nil && rejects.durable {
		return rejects
	}
	if state.SetAside == "" {
		state.SetAside = m.nameInSlot(s, s.client+"/set-aside-", func(string) bool { return true })
	}
	// With this policy the queue never pays for others: see budget_debt.go.
	limits := &shoalpb.QueueLimits{Messages: maxLimit, Bytes: maxLimit, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
	return m.createReserved(state.SetAside, m.payerOf(s).User, limits)
}

// takeBack finishes messages that were set aside. For ACTION_RETRY it queues them again, with new numbers, unless
// they could push others off the disk.
func (m *machine) takeBack(s *session, c *shoalpb.ConnectorCommand) *shoalpb.Answer {
	rejects, retry := m.sessions.byClient[s.connector().SetAside], c.Action == shoalpb.ConnectorCommand_ACTION_RETRY
	if rejects == nil {
		return nil
	}
	if retry && s.tail() != nil && m.diskRoom(s) <= 2*(m.tails.sizes.partBytes+uint64(c.SizeVT())) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	removed := m.removeRecords(rejects, c.Entries)
	for i, e := range c.Entries {
		inHead := rejects.queue.Find(e.Seq) != nil
		if inHead {
			m.finishEntry(rejects, e.Seq)
			m.counters.Acked += uint64(boolToInt(retry))
			m.counters.SessionEnded += uint64(boolToInt(!retry))
		}
		if retry && (inHead || removed[i]) {
			m.addBeyondLimits(s, e.Message)
		}
	}
	return nil
}

// removeRecords marks those entries as removed that are in the tail of s, and reports which they are. It deletes the parts
// that have no other records.
func (m *machine) removeRecords(s *session, entries []*shoalpb.ConnectorEntry) []bool {
	found, t := make([]bool, len(entries)), s.tail()
	if t == nil {
		return found
	}
	m.file.Touch(s)
	view, removed := t.spool.View(), (*removedRecords)(&t.marks.Removed)
	low, high := view.End, uint64(0)
	for i, e := range entries {
		offset := view.Cursor + e.Seq - s.queue.NextSeq
		if e.Seq >= s.queue.NextSeq && e.Seq <= s.lastSetAside() && view.Seek(offset) == offset && !removed.has(offset) {
			removed.add(offset)
			found[i], low, high = true, min(low, offset), max(high, offset)
		}
	}
	for _, p := range view.Parts {
		if from := max(p.From, view.Cursor); p.From <= high && low < p.To && removed.count(from, p.To) == int(p.To-from) {
			gone, _ := t.spool.Remove(from)
			m.loseRecords(t, gone, reasonCut) // which counts no removed record as lost
		}
	}
	return found
}

// forgetRemoved must be called when the records from <= n < to have left t. It counts the removed ones among
// them as finished, and returns their number.
func (m *machine) forgetRemoved(t *tail, from, to uint64) int {
	if len(t.marks.Removed) == 0 {
		return 0
	}
	n := (*removedRecords)(&t.marks.Removed).clear(from, to)
	m.counters.Acked += uint64(n)
	return n
}

// addBeyondLimits adds a message that has just left another queue, and so needs no room.
func (m *machine) addBeyondLimits(s *session, message *shoalpb.Message) {
	m.file.Touch(s)
	var b *body.Body
	m.pushEntry(s, &b, message, nil, 1)
}
