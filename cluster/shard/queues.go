package shard

import (
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/queue"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// queues adds messages to the queues of sessions and removes them. It decides what a full
// queue drops, and counts the outcome of each entry.
//
// It owns two sets of sessions, stranded and roomy, that only the leader reads. They are
// derived from the state and not part of it; every change of a queue here keeps them
// correct.
type queues struct {
	*core
	pool *queue.Pool
	// rows are those of the registry; read only.
	rows map[string]*session
	// known are the limits that sessions share.
	known map[limits]*limits
	// stranded are sessions that may have unsent entries of Shared Subscriptions: see strand.
	stranded map[*session]waiting
	// roomy are the sessions with replays whose queue has room for a page.
	roomy map[*session]struct{}
	// blocking has the clients whose queue was full when it last changed, and blocks publishers.
	blocking map[string]struct{}
}

func newQueues(c *core) *queues {
	return &queues{
		core: c, pool: queue.NewPool(c.file, c.bodies, c.cfg.segment, c.cfg.unrowed),
		rows: map[string]*session{}, known: map[limits]*limits{}, stranded: map[*session]waiting{}, roomy: map[*session]struct{}{},
		blocking: map[string]struct{}{},
	}
}

// enqueue adds an entry with a reference to the body in *b; if *b is nil, the body is made
// from message. If the session's queue is full, its policy decides which message is
// dropped, and that is counted. rejected reports that the new message was dropped and the
// publisher must be told.
func (q *queues) enqueue(s *session, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) (rejected bool) {
	q.file.Touch(s)
	_, _, size := published(*b, message)
	heavy := (&queue.Ref{From: from}).Heavy()
	had := s.queue.Len()
	credit, owes := q.creditFor(s, heavy)
	if !q.makeRoom(s, size, heavy, credit) {
		s.more().dropped++
		why := lostNew
		if rejected = q.limitsOf(s).policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT; rejected {
			why = lostRejected
			q.counters.Rejected++
		} else {
			q.counters.QueueFull++
		}
		q.tellLost(s, message, why, q.limitReached(s, size))
		q.weighReplay(s)
		return rejected
	}
	if owes && s.queue.Len() == had {
		q.debt++
	}
	q.add(s, b, message, from, flag)
	return false
}

// add is enqueue without limits. The caller has touched s.
func (q *queues) add(s *session, b **body.Body, message *shoalpb.Message, from *queue.Origin, flag queue.Flag) {
	if q.format >= stream.FormatRegisters && len(from.List()) > queue.FewIDs || q.format >= stream.FormatPatterns && from.IsLarge() {
		flag |= queue.ManyIDs
	}
	s.queue.Push(q.pool, s, queue.Ref{Body: q.use(b, message), From: from, Flag: flag})
	if q.eff != nil && q.eff.TellStored {
		q.eff.Stored = append(q.eff.Stored, Lost{Client: s.client, Message: (*b).Message})
	}
	q.book.CountQueued(q.payerOf(s), 1, (&queue.Ref{From: from}).Heavy())
	q.counters.Enqueued++
	if q.advance(s, 0) {
		q.ready(s)
	}
	if from.IsShared() {
		q.strand(s, from.ShareName())
	}
	q.weighReplay(s)
	q.weighBlock(s)
}

// ready adds s to eff.Ready, once. The owner's readyAt has the index of each connection in
// that list; it is valid only if the element there is for s.
func (q *queues) ready(s *session) {
	eff := q.eff
	if eff == nil {
		return
	}
	r := ReadyRef{Client: s.client, Conn: s.conn, Node: s.owner.node, Boot: s.owner.boot, session: s}
	p := s.owner
	for int(s.place) >= len(p.readyAt) {
		p.readyAt = append(p.readyAt, 0)
	}
	at := &p.readyAt[s.place]
	if int(*at) < len(eff.Ready) && eff.Ready[*at].session == s {
		eff.Ready[*at] = r
		return
	}
	*at = uint32(len(eff.Ready))
	eff.Ready = append(eff.Ready, r)
}

// finish removes the entry seq. The caller must call advance afterwards.
func (q *queues) finish(s *session, seq uint64) {
	heavy := s.queue.Heavy()
	s.queue.Finish(q.pool, seq)
	q.book.CountQueued(q.payerOf(s), -1, s.queue.Heavy()-heavy)
	q.weighReplay(s)
}

// discard removes all entries when their session ends. Those of a Shared Subscription may
// go to another member.
func (q *queues) discard(s *session) {
	ended := s.queue.Len()
	q.book.CountQueued(q.payerOf(s), -ended, -s.queue.Heavy())
	s.queue.Discard(q.pool, func(seq uint64, r *queue.Ref) {
		if q.passOn(s, seq, r) {
			ended--
		}
	})
	q.counters.SessionEnded += uint64(ended)
	delete(q.stranded, s)
	delete(q.blocking, s.client)
}

// forgetVolatile finishes entries of QoS 0 that a former connection may have sent, because
// they are sent at most once. Such entries come only from replays.
func (q *queues) forgetVolatile(s *session) {
	for seq := uint64(0); ; {
		var r *queue.Ref
		if seq, r = s.queue.Next(seq+1, false); r == nil || seq > s.queue.SentHi {
			return
		}
		if r.Flag.QoS() == 0 {
			q.finish(s, seq)
			q.counters.Acked++
		}
	}
}

// hasRoom reports whether more messages fit into the session's queue.
func (q *queues) hasRoom(s *session, messages, size int) bool {
	l := q.limitsOf(s)
	return s.queue.Len()+messages <= l.messages && s.queue.Bytes()+size <= l.bytes && messages <= q.queueRoom(s)
}

// makeRoom makes room for a message of size bytes in the session's queue, as its policy
// says. It returns false if the new message must be dropped.
//
// Messages that may have been sent are never dropped: the client may still answer them, and
// their identifiers are not free. Nor are the retained messages for a new subscription. Expired messages are dropped first if they are the
// oldest. heavy is how many entries more the new one counts for. With credit, only the session's own
// limits count. For transient sessions, subscriber.makeRoom of package broker decides.
func (q *queues) makeRoom(s *session, size, heavy int, credit bool) bool {
	l := q.limitsOf(s)
	if s.blocks() { // publishers wait before their next message
		return q.mayQueue(s)
	}
	queued := s.queue.Len()
	// owed is how many entries must go for a heavy one.
	owed := 0
	if !credit && !q.mayQueue(s) { // an old entry must go for each new one
		if queued == 0 {
			return false
		}
		l.messages = min(l.messages, queued)
		if heavy > 0 && q.format >= stream.FormatCharges {
			owed = 1 + heavy
			if !canFree(s, owed) {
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
		if r != nil && helps && !r.Body.IsExpired(q.clock) {
			seq, r = s.queue.OldestDroppable()
		}
		if r == nil || !helps && !r.Body.IsExpired(q.clock) {
			return false
		}
		owed -= 1 + r.Heavy()
		q.dropOldest(s, seq, r, q.limitReached(s, size))
	}
	s.queue.CloseHoles(q.pool)
	return true
}

// dropOldest removes the oldest unsent entry because of a limit, and counts it. The caller has touched s.
func (q *queues) dropOldest(s *session, seq uint64, r *queue.Ref, limit QueueLimit) {
	if r.Body.IsExpired(q.clock) {
		q.counters.Expired++
	} else {
		q.counters.DroppedOldest++
		s.more().dropped++
		q.tellLost(s, r.Body.Message, lostOldest, limit)
		q.forgetLive(s, r)
	}
	q.finish(s, seq)
}

// limitReached returns the limit that leaves s no room for a message of size bytes.
func (q *queues) limitReached(s *session, size int) QueueLimit {
	switch l := q.limitsOf(s); {
	case s.blocks(): // it may exceed its own limits
	case s.queue.Len() >= l.messages:
		return LimitMessages
	case s.queue.Bytes()+size > l.bytes:
		return LimitBytes
	}
	return LimitTotal
}

// canFree reports whether the unsent entries of s count for owed entries.
func canFree(s *session, owed int) bool {
	for seq, r := s.queue.OldestUnsent(); r != nil && owed > 0; seq, r = s.queue.Next(seq+1, false) {
		owed -= 1 + r.Heavy()
	}
	return owed <= 0
}

// forgetLive tells the replays of s that a message is dropped. A replay has to bring it if it is still retained. Before
// stream.FormatFlow they forget all new retained messages that the session got.
func (q *queues) forgetLive(s *session, dropped *queue.Ref) {
	if q.format < stream.FormatRegisters || !dropped.Body.Retain || dropped.From.IsShared() {
		return
	}
	if q.format >= stream.FormatFlow {
		q.pushedOut(s, dropped)
		return
	}
	for _, r := range s.extra.replays {
		q.book.CountNoted(q.payerOf(s), -r.live.Bytes())
		r.live.Forget(q.applied)
	}
}

// tellLost tells the leader that a session has lost a message.
func (q *queues) tellLost(s *session, m *shoalpb.Message, why string, limit QueueLimit) {
	if q.eff != nil {
		q.eff.Lost = append(q.eff.Lost, Lost{Client: s.client, Why: why, Message: m, Limit: limit})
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

func (q *queues) load(s *session, size int) queueLoad {
	queued := s.queue.Len()
	if queued == 0 {
		return queueLoad{full: !q.mayQueue(s)}
	}
	l := q.limitsOf(s)
	full := queued >= l.messages || s.queue.Bytes()+size > l.bytes || !q.mayQueue(s)
	if q.format >= stream.FormatOrder && s.attached() {
		// Messages in flight do not count. Otherwise a member that acknowledges a little
		// faster would get the others' turns.
		queued = max(0, queued+1-int(s.window))
	}
	return queueLoad{full, queued}
}

// weighReplay updates roomy: whether the session's queue has room for a page of a replay.
// Call it after any change of the queue or the replays. It notifies the leader if there is
// room.
func (q *queues) weighReplay(s *session) {
	if !s.replays() {
		return
	}
	r := s.extra.replays[0]
	if room, bytes, _ := q.replayRoom(s); room <= 0 || bytes <= 0 {
		r.full = r.full || s.queue.Len() > r.most/2
		if _, was := q.roomy[s]; was {
			q.tellReplayed(s) // the replay now waits for the client
		}
		delete(q.roomy, s)
		return
	}
	if r.full { // the client has made room
		r.full, r.most = false, min(2*r.most, replayQueueMost)
	}
	q.roomy[s] = struct{}{}
	if q.eff != nil {
		q.eff.ReplayMoved = true
	}
}

// tellReplayed notifies the session's connection that no replay is under way.
func (q *queues) tellReplayed(s *session) {
	if q.eff != nil && s.attached() {
		q.eff.Replayed = append(q.eff.Replayed, Superseded{s.owner.node, s.owner.boot, s.client, s.conn})
	}
}

// replayRoom returns how many messages and bytes a page for s may have by the limits of its
// own queue. force is as for turnRoom.
func (q *queues) replayRoom(s *session) (messages, bytes int, force bool) {
	r, l, queued, size := s.extra.replays[0], q.limitsOf(s), s.queue.Len(), s.queue.Bytes()
	most := min(r.most, l.messages)
	messages, bytes = most-queued, max(l.bytes-size, isSet(queued == 0))
	if q.format >= stream.FormatFlow && s.dropsOldest() { // new messages cannot push these out, and need room too
		values, valueBytes := s.queue.UnsentValues()
		messages, bytes = min(messages, max(l.messages/2, queue.MinSendable)-values), min(bytes, max(l.bytes/2, 1)-valueBytes)
	}
	if queued > most/2 || queued > 0 && l.bytes-size < r.needs || messages <= 0 || bytes <= 0 {
		return q.turnRoom(s, r)
	}
	return messages, bytes, false
}
