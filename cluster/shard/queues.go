package shard

import (
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// enqueue adds an entry with a reference to the body in *b; if *b is nil, the body is made
// from message. If the session's queue is full, its policy decides which message is
// dropped, and that is counted. rejected reports that the new message was dropped and the
// publisher must be told.
func (m *machine) enqueue(s *session, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) (rejected bool) {
	m.file.Touch(s)
	_, _, size := messageInfo(*b, message)
	heavy := (&queue.Ref{From: from}).Heavy()
	had := s.queue.Len()
	credit, owes := m.creditFor(s, heavy)
	if !m.makeRoom(s, size, heavy, credit) {
		s.ensureExtra().dropped++
		why := lostNew
		if rejected = m.limitsOf(s).policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT; rejected {
			why = lostRejected
			m.counters.Rejected++
		} else {
			m.counters.QueueFull++
		}
		m.notifyLost(s, message, why, m.limitReached(s, size))
		m.updateReplayReady(s)
		return rejected
	}
	if owes && s.queue.Len() == had {
		m.debt++
	}
	m.pushEntry(s, b, message, from, flag)
	return false
}

// pushEntry is enqueue without limits. The caller has touched s.
func (m *machine) pushEntry(s *session, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) {
	if !m.isFormat1() && from.IsLarge() {
		flag |= queue.ManyIDs
	}
	s.queue.Push(m.pool, s, queue.Ref{Body: m.useBody(b, message), From: from, Flag: flag})
	if m.eff != nil && m.eff.TellStored {
		m.eff.Stored = append(m.eff.Stored, Lost{Client: s.client, Message: (*b).Message})
	}
	m.quotas.CountQueued(m.payerOf(s), 1, (&queue.Ref{From: from}).Heavy())
	m.counters.Enqueued++
	if m.advanceWindow(s, 0) {
		m.notifyReady(s)
	}
	if from.IsShared() {
		m.noteShareBacklog(s, from.ShareName())
	}
	m.updateReplayReady(s)
	m.updateBlocking(s)
}

// notifyReady adds s to eff.Ready, once. The owner's readyAt has the index of each connection in
// that list; it is valid only if the element there is for s.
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

// finishEntry removes the entry seq. The caller must call advance afterwards.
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
	m.counters.SessionEnded += uint64(ended)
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

// queueFits reports whether more messages fit into the session's queue.
func (m *machine) queueFits(s *session, messages, size int) bool {
	l := m.limitsOf(s)
	return s.queue.Len()+messages <= l.messages && s.queue.Bytes()+size <= l.bytes && messages <= m.queueRoom(s)
}

// makeRoom makes room for a message of size bytes in the session's queue, as its policy
// says. It returns false if the new message must be dropped.
//
// Messages that may have been sent are never dropped: the client may still answer them, and
// their identifiers are not free. Nor are the retained messages for a new subscription. Expired messages are dropped first if they are the
// oldest. heavy is how many entries more the new one counts for. With credit, only the session's own
// limits count. For transient sessions, subscriber.makeRoom of package broker decides.
func (m *machine) makeRoom(s *session, size, heavy int, credit bool) bool {
	l := m.limitsOf(s)
	if s.blocks() { // publishers wait before their next message
		return m.mayQueue(s)
	}
	queued := s.queue.Len()
	// owed is how many entries must go for a heavy one.
	owed := 0
	if !credit && !m.mayQueue(s) { // an old entry must go for each new one
		if queued == 0 {
			return false
		}
		l.messages = min(l.messages, queued)
		if heavy > 0 {
			owed = 1 + heavy
			if !s.canFree(owed) {
				return false
			}
		}
	}
	if queued == 0 || queued < l.messages && s.queue.Bytes()+size <= l.bytes {
		return size <= l.bytes
	}
	// Drop unsent entries only if that makes enough room.
	sent, sentBytes := s.queue.Sent()
	values, valueBytes := s.queue.UnsentValues()
	helps := l.policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST && sent+values < l.messages && sentBytes+valueBytes+size <= l.bytes
	for s.queue.Len() > 0 && (s.queue.Len() >= l.messages || s.queue.Bytes()+size > l.bytes || owed > 0) {
		seq, r := s.queue.OldestUnsent()
		if r != nil && helps && !r.Body.IsExpired(m.clock) {
			seq, r = s.queue.OldestDroppable()
		}
		if r == nil || !helps && !r.Body.IsExpired(m.clock) {
			return false
		}
		owed -= 1 + r.Heavy()
		m.dropOldest(s, seq, r, m.limitReached(s, size))
	}
	s.queue.CloseHoles(m.pool)
	return true
}

// dropOldest removes the oldest unsent entry because of a limit, and counts it. The caller has touched s.
func (m *machine) dropOldest(s *session, seq uint64, r *queue.Ref, limit QueueLimit) {
	if r.Body.IsExpired(m.clock) {
		m.counters.Expired++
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
	switch l := m.limitsOf(s); {
	case s.blocks(): // it may exceed its own limits
	case s.queue.Len() >= l.messages:
		return LimitMessages
	case s.queue.Bytes()+size > l.bytes:
		return LimitBytes
	}
	return LimitTotal
}

// canFree reports whether the unsent entries of s count for owed entries.
func (s *session) canFree(owed int) bool {
	for seq, r := s.queue.OldestUnsent(); r != nil && owed > 0; seq, r = s.queue.Next(seq+1, false) {
		owed -= 1 + r.Heavy()
	}
	return owed <= 0
}

// noteDroppedRetained tells the replays of s that a message is dropped. A replay has to bring it if it is still retained. Before
// stream.FormatFlow they forget all new retained messages that the session got.
func (m *machine) noteDroppedRetained(s *session, dropped *queue.Ref) {
	if m.isFormat1() || !dropped.Body.Retain || dropped.From.IsShared() {
		return
	}
	if m.hasFormat13() {
		m.notePushedOut(s, dropped)
		return
	}
	for _, r := range s.extra.replays {
		m.quotas.CountNoted(m.payerOf(s), -r.live.Bytes())
		r.live.Forget(m.applied)
	}
}

// notifyLost tells the leader that a session has lost a message.
func (m *machine) notifyLost(s *session, message *shoalpb.Message, why string, limit QueueLimit) {
	if m.eff != nil {
		m.eff.Lost = append(m.eff.Lost, Lost{Client: s.client, Why: why, Message: message, Limit: limit})
	}
}

// queueLoad says how many entries a new message would have to wait for in a queue.
type queueLoad struct {
	full   bool
	queued int
}

func (c queueLoad) less(than queueLoad) bool {
	if c.full != than.full {
		return than.full
	}
	return c.queued < than.queued
}

func (m *machine) queueLoad(s *session, size int) queueLoad {
	queued := s.queue.Len()
	if queued == 0 {
		return queueLoad{full: !m.mayQueue(s)}
	}
	l := m.limitsOf(s)
	full := queued >= l.messages || s.queue.Bytes()+size > l.bytes || !m.mayQueue(s)
	if !m.isFormat1() && s.attached() {
		// Messages in flight do not count. Otherwise a member that acknowledges a little
		// faster would get the others' turns.
		queued = max(0, queued+1-int(s.window))
	}
	return queueLoad{full, queued}
}

// updateReplayReady updates roomy: whether the session's queue has room for a page of a replay.
// Call it after any change of the queue or the replays. It notifies the leader if there is
// room.
func (m *machine) updateReplayReady(s *session) {
	if !s.hasReplays() {
		return
	}
	r := s.extra.replays[0]
	if room, bytes, _ := m.replayRoom(s); room <= 0 || bytes <= 0 {
		r.filled = r.filled || s.queue.Len() > r.fillLimit/2
		if _, was := m.replayReady[s]; was {
			m.notifyReplayed(s) // the replay now waits for the client
		}
		delete(m.replayReady, s)
		return
	}
	if r.filled { // the client has made room
		r.filled, r.fillLimit = false, min(2*r.fillLimit, maxReplayFill)
	}
	m.replayReady[s] = struct{}{}
	if m.eff != nil {
		m.eff.ReplayMoved = true
	}
}

// notifyReplayed notifies the session's connection that no replay is under way.
func (m *machine) notifyReplayed(s *session) {
	if m.eff != nil && s.attached() {
		m.eff.Replayed = append(m.eff.Replayed, Superseded{s.owner.node, s.owner.boot, s.client, s.conn})
	}
}

// replayRoom returns how many messages and bytes a page for s may have by the limits of its
// own queue. force is as for turnRoom.
func (m *machine) replayRoom(s *session) (messages, bytes int, force bool) {
	r, l, queued, size := s.extra.replays[0], m.limitsOf(s), s.queue.Len(), s.queue.Bytes()
	most := min(r.fillLimit, l.messages)
	messages, bytes = most-queued, max(l.bytes-size, boolToInt(queued == 0))
	if m.hasFormat13() && s.dropsOldest() { // new messages cannot push these out, and need room too
		values, valueBytes := s.queue.UnsentValues()
		messages, bytes = min(messages, max(l.messages/2, queue.MinSendable)-values), min(bytes, max(l.bytes/2, 1)-valueBytes)
	}
	if queued > most/2 || queued > 0 && l.bytes-size < r.neededBytes || messages <= 0 || bytes <= 0 {
		return m.busyQueueRoom(s, r)
	}
	return messages, bytes, false
}
