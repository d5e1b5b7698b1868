package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/spool"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file adds messages to the queues of sessions and removes them. It decides what a full queue
// drops, and counts the outcome of each entry. Every change of a queue must keep shareBacklogs,
// replayReady and blocking up to date.

// enqueue adds an entry with a reference to the body in *b; if *b is nil, the body is made
// from message. If the session's queue is full, its policy decides which message is
// dropped, and that is counted. rejected reports that the new message was dropped and the
// publisher must be told.
func (m *machine) enqueue(s *session, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) (rejected bool) {
	m.file.Touch(s)
	if m.tailFor(s, *b); s.tail() != nil {
		return m.enqueueRecord(s.tail(), b, message, from, flag)
	}
	_, _, size := messageInfo(*b, message)
	heavy := (&queue.Ref{From: from}).Heavy()
	had := s.queue.Len()
	credit, owes := m.creditFor(s, heavy)
	if !m.makeRoom(s, size, heavy, credit) {
		return m.refuseEntry(s, message, m.limitReached(s, size))
	}
	if owes && s.queue.Len() == had {
		m.debt++
	}
	m.pushTo(s, nil, b, message, from, flag)
	return false
}

// refuseEntry counts a new message for which s has no room, and reports whether its publisher must be told.
func (m *machine) refuseEntry(s *session, message *shoalpb.Message, limit QueueLimit) (rejected bool) {
	s.ensureExtra().dropped++
	why := lostNew
	if rejected = m.limitsOf(s).policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT; rejected {
		why = lostRejected
		m.counters.Rejected++
	} else {
		m.counters.QueueFull++
	}
	m.notifyLost(s, message, why, limit)
	m.updateReplayReady(s)
	return rejected
}

// pushEntry is enqueue without limits. The caller has touched s.
func (m *machine) pushEntry(s *session, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) {
	m.pushTo(s, m.tailFor(s, *b), b, message, from, flag)
}

// pushTo adds a message to the tail t, or to the head of s if t is nil. A record leaves *b alone.
func (m *machine) pushTo(s *session, t *tail, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) {
	if m.rules.OriginsCount && from.IsLarge() {
		flag |= queue.ManyIDs
	}
	if t != nil {
		m.appendRecord(s, spool.Record{Message: message, At: m.clock, WallUs: m.wallUs, Flag: flag, From: from})
	} else {
		m.pushHead(s, queue.Ref{Body: m.useBody(b, message), From: from, Flag: flag})
		m.counters.Enqueued++
		message = (*b).Message
	}
	if m.eff != nil && m.eff.TellStored {
		m.eff.Stored = append(m.eff.Stored, Lost{Client: s.client, Message: message})
	}
	if t == nil && m.advanceWindow(s, 0) {
		m.notifyReady(s)
	}
	if from.IsShared() {
		m.noteShareBacklog(s, from.ShareName())
	}
	m.updateReplayReady(s)
	m.updateBlocking(s)
}

// pushHead adds an entry to the head of s, and charges it. The caller has touched s.
func (m *machine) pushHead(s *session, r queue.Ref) {
	s.queue.Push(m.pool, s, r)
	m.quotas.CountQueued(m.payerOf(s), 1, r.Heavy())
}

// notifyReady adds s to eff.Ready, once. process.readyIndex finds the element without a search. It is
// never cleared, so an index is valid only if that element is for s.
func (m *machine) notifyReady(s *session) {
	eff := m.eff
	if eff == nil {
		return
	}
	r := ReadyRef{Client: s.client, Conn: s.conn, Node: s.owner.node, Boot: s.owner.boot, session: s}
	p := s.owner
	for int(s.place) >= len(p.readyIndex) {
		p.readyIndex = append(p.readyIndex, 0)
	}
	at := &p.readyIndex[s.place]
	if int(*at) < len(eff.Ready) && eff.Ready[*at].session == s {
		eff.Ready[*at] = r
		return
	}
	*at = uint32(len(eff.Ready))
	eff.Ready = append(eff.Ready, r)
}

// finishEntry removes the entry seq. The caller must call advanceWindow afterwards.
func (m *machine) finishEntry(s *session, seq uint64) {
	heavy := s.queue.Heavy()
	s.queue.Finish(m.pool, seq)
	m.quotas.CountQueued(m.payerOf(s), -1, s.queue.Heavy()-heavy)
	m.updateReplayReady(s)
}

// discardQueue removes all entries when their session ends. Those of a Shared Subscription may
// go to another member.
func (m *machine) discardQueue(s *session) {
	ended := s.queue.Len()
	m.quotas.CountQueued(m.payerOf(s), -ended, -s.queue.Heavy())
	s.queue.Discard(m.pool, func(seq uint64, r *queue.Ref) {
		if m.redispatchEntry(s, seq, r) {
			ended--
		}
	})
	m.leaveTail(s)
	m.countEnded(s, ended+m.endTail(s))
	delete(m.shareBacklogs, s)
	delete(m.blocking, s.client)
}

// finishSentQoS0 finishes entries of QoS 0 that a former connection may have sent, because
// they are sent at most once. Such entries come only from replays.
func (m *machine) finishSentQoS0(s *session) {
	for seq := uint64(0); ; {
		var r *queue.Ref
		if seq, r = s.queue.Next(seq+1, false); r == nil || seq > s.queue.SentHi {
			return
		}
		if r.Flag.QoS() == 0 {
			m.finishEntry(s, seq)
			m.counters.Acked++
		}
	}
}

// queueFits reports whether this many messages, of size bytes in total, fit into the session's queue
// without dropping any.
func (m *machine) queueFits(s *session, messages, size int) bool {
	l := m.limitsOf(s)
	return s.queued()+messages <= l.messages && s.queuedBytes()+size <= l.bytes && messages <= m.queueRoom(s)
}

// makeRoom makes room for a message of size bytes in the session's queue, as its policy says. It
// returns false if the new message must be dropped. heavy is the extra charge of the new entry
// (queue.Ref.Heavy). With credit, only the session's own limits count.
//
// Messages that may have been sent are never dropped: the client may still answer them, so their Packet
// Identifiers are not free. Nor are the retained messages for a new subscription. If the oldest unsent
// message has expired, it is dropped under any policy.
//
// For transient sessions, package broker makes this decision.
func (m *machine) makeRoom(s *session, size, heavy int, credit bool) bool {
	l := m.limitsOf(s)
	if s.blocks() { // publishers wait before their next message
		return m.mayQueue(s)
	}
	queued := s.queue.Len()
	// toFree is how many entries must be dropped for a heavy one.
	toFree := 0
	if !credit && !m.mayQueue(s) { // an old entry must go for each new one
		if queued == 0 {
			return false
		}
		l.messages = min(l.messages, queued)
		if heavy > 0 {
			toFree = 1 + heavy
			if !s.canFree(toFree) {
				return false
			}
		}
	}
	if queued == 0 || queued < l.messages && s.queue.Bytes()+size <= l.bytes {
		return size <= l.bytes
	}
	mayDropUnsent := s.mayDropUnsent(l, size)
	for s.queue.Len() > 0 && (s.queue.Len() >= l.messages || s.queue.Bytes()+size > l.bytes || toFree > 0) {
		seq, r := s.queue.OldestUnsent()
		if r != nil && mayDropUnsent && !m.hasExpired(s, r) {
			seq, r = s.queue.OldestDroppable()
		}
		if r == nil || !mayDropUnsent && !m.hasExpired(s, r) {
			return false
		}
		toFree -= 1 + r.Heavy()
		m.dropOldest(s, seq, r, m.limitReached(s, size))
	}
	s.queue.CloseHoles(m.pool)
	return true
}

// mayDropUnsent reports whether s drops unsent messages for a new one of size bytes. It does so only if that makes
// enough room.
func (s *session) mayDropUnsent(l sessionLimits, size int) bool {
	sent, sentBytes := s.queue.Sent()
	values, valueBytes := s.queue.UnsentValues()
	return l.policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST && sent+values < l.messages && sentBytes+valueBytes+size <= l.bytes
}

// hasExpired reports whether an entry of s has expired. Those of a connector never do: a history needs old messages, too.
func (m *machine) hasExpired(s *session, r *queue.Ref) bool {
	return r.Body.IsExpired(m.clock) && s.connector() == nil
}

// dropOldest removes the oldest unsent entry because of a limit, and counts it. The caller has touched s.
func (m *machine) dropOldest(s *session, seq uint64, r *queue.Ref, limit QueueLimit) {
	if m.hasExpired(s, r) {
		m.counters.Expired++
		m.noteRecentLoss(s.client, reasonExpired, 1)
	} else {
		m.counters.DroppedOldest++
		s.ensureExtra().dropped++
		m.notifyLost(s, r.Body.Message, lostOldest, limit)
		m.noteDroppedRetained(s, r)
	}
	m.finishEntry(s, seq)
}

// limitReached returns the limit that leaves s no room for a message of size bytes.
func (m *machine) limitReached(s *session, size int) QueueLimit {
	if s.blocks() { // it may exceed its own limits
		return m.sharedLimit(s)
	}
	return m.ownLimitReached(s, size)
}

// ownLimitReached is limitReached for a message that must keep to the session's own limits under any policy.
func (m *machine) ownLimitReached(s *session, size int) QueueLimit {
	switch l := m.limitsOf(s); {
	case s.queued() >= l.messages:
		return LimitMessages
	case s.queuedBytes()+size > l.bytes:
		return LimitBytes
	}
	return m.sharedLimit(s)
}

// sharedLimit returns the limit that s shares with other queues.
func (m *machine) sharedLimit(s *session) QueueLimit {
	if s.tail() != nil && (!m.limits.QueuedCountsTails || m.diskRoom(s) == 0) {
		return LimitDisk
	}
	return LimitTotal
}

// canFree reports whether dropping all unsent entries of s would free at least count entries, including
// their extra charges.
func (s *session) canFree(count int) bool {
	for seq, r := s.queue.OldestUnsent(); r != nil && count > 0; seq, r = s.queue.Next(seq+1, false) {
		count -= 1 + r.Heavy()
	}
	return count <= 0
}

// notifyLost tells the leader that a session has lost a message.
func (m *machine) notifyLost(s *session, message *shoalpb.Message, why string, limit QueueLimit) {
	m.noteRecentLoss(s.client, string(limit), 1)
	if m.eff != nil {
		m.eff.Lost = append(m.eff.Lost, Lost{Client: s.client, Why: why, Message: message, Limit: limit})
	}
}

// unsent returns how many entries in the head of s were never sent.
func (s *session) unsent() int {
	sent, _ := s.queue.Sent()
	return s.queue.Len() - sent
}

func (s *session) dropsOldest() bool {
	return s.extra == nil || s.extra.limits == nil || s.extra.limits.policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST
}
