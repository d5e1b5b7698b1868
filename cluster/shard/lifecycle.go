package shard

import (
	"cmp"
	"strings"

	"github.com/shoalmq/shoal/cluster/shard/ordered"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// lifecycle gives sessions to connections, takes them away, and ends sessions that expire.
// It owns the present and former owners of sessions, the Wills, and the deadlines of
// detached sessions.
type lifecycle struct {
	*core
	processes *processes
	queues    *queues
	filters   *filters
	registry  *registry
	// deadlines has the deadlines of detached sessions, the next one first.
	deadlines *ordered.Heap[deadline]
	// held are the sessions with former owners.
	held map[*session]struct{}
	// wills is how many bytes the Wills take that are stored with sessions.
	wills int
}

// deadline is the time at which a detached session's Will becomes due, or the session ends.
type deadline struct {
	at      uint64 // by the shard's clock
	session *session
}

func newLifecycle(c *core, ps *processes, q *queues, fs *filters, r *registry) *lifecycle {
	return &lifecycle{
		core: c, processes: ps, queues: q, filters: fs, registry: r, held: map[*session]struct{}{},
		deadlines: ordered.NewHeap(
			func(a, b deadline) bool {
				return cmp.Or(cmp.Compare(a.at, b.at), strings.Compare(a.session.client, b.session.client)) < 0
			},
			func(d deadline, place int) { d.session.place = uint32(place) },
		),
	}
}

// create makes a session for a Client Identifier that has no row yet.
func (l *lifecycle) create(client string, payer uint64) *session {
	s := &session{client: strings.Clone(client)}
	s.queue.NextSeq = 1
	l.setPayer(s, payer)
	l.registry.enlist(s)
	return s
}

// occupy makes the connection conn of owner the owner of s. If present is set the session's
// state is kept, otherwise it begins anew. The caller has touched s.
func (l *lifecycle) occupy(s *session, c *shoalpb.Open, owner *process, conn uint64, present bool) {
	payer := l.payerFor(s, c)
	l.supersede(s)
	l.overtakeWill(s, present)
	if !present {
		l.tellEnded(s, whyReplaced(c))
		l.reset(s)
		l.setDurable(s, c.ExpiryS > 0)
	}
	l.setPayer(s, payer)
	l.attach(s, owner, conn, l.bounds.Presence && s.connector() == nil && (l.format < stream.FormatCharges || !isOperator(c)))
	delete(l.queues.stranded, s)
	l.filters.shares.attend(s)
	s.expiry = c.ExpiryS
	s.window = uint16(max(c.Window, 1))
	s.setLimits(l.queues.limits(c.Limits))
	l.setWill(s, c.Will)
	l.queues.forgetVolatile(s)
	l.queues.weighReplay(s) // the limits may have changed
	s.queue.OpenSentHi = s.queue.SentHi
	l.queues.advance(s, 0)
	l.queues.strand(s, "")
	l.schedule(s)
}

// perform carries out the pending bid for s. The caller has touched s.
func (l *lifecycle) perform(s *session) {
	b := s.extra.bid
	l.occupy(s, b.open, b.process, b.conn, b.present)
}

// attach makes conn of p the owner of a session that has no owner. announce says whether subscribers are told.
func (l *lifecycle) attach(s *session, p *process, conn uint64, announce bool) {
	if s.place > 0 { // see schedule
		l.deadlines.Remove(int(s.place))
	}
	s.owner, s.conn = p, conn
	if b := s.pendingBid(); b != nil { // the bid of this connection
		s.place, s.extra.bid = b.place, nil
	} else {
		s.place = p.enter(s)
	}
	l.processes.countOwned(p, 1)
	if s.announced = announce; announce {
		l.tellStatus(s, true)
	}
}

// detach removes the owner of s. If its connection is to stay as a former owner, the caller
// has added it to that list before.
func (l *lifecycle) detach(s *session) {
	if s.hasWill() {
		s.extra.willConn = s.conn
	}
	if s.announced {
		l.tellStatus(s, false)
		s.announced = false
	}
	p := s.owner
	if !s.isFormer(s.conn) {
		l.processes.leave(p, s.place)
	}
	l.processes.countOwned(p, -1)
	s.owner, s.place = nil, 0
	if l.format < stream.FormatOrder {
		s.conn = 0
	}
	s.queue.OpenSentHi = 0
	s.window = 0
	s.detachedAt = l.clock
	l.queues.weighReplay(s)
	l.filters.shares.attend(s)
	l.queues.strand(s, "")
}

// tellStatus has subscribers told that the owner of s has connected, or that it has gone.
func (l *lifecycle) tellStatus(s *session, online bool) {
	change := &shoalpb.ClientStatus{Client: s.client, Conn: s.conn, Node: s.owner.node, Online: online}
	if !online {
		change.ExpiryS = s.expiry
	}
	l.presence.Add(change)
	if l.format >= stream.FormatPatterns {
		l.presence.Thin()
	}
	l.file.Changed()
	if l.eff != nil {
		l.eff.StatusChanged = true
	}
}

// settle ends a detached session that may not outlive its connection, and removes its row
// if no former owner is left. While there is a pending bid, the session is kept as it is.
func (l *lifecycle) settle(s *session) {
	if s.owner != nil || s.durable && s.expiry > 0 || s.pendingBid() != nil {
		l.schedule(s)
		return
	}
	l.file.Touch(s)
	l.tellEnded(s, endedByClient)
	l.reset(s)
	l.schedule(s)
	if !s.hasFormer() {
		l.registry.remove(s)
	}
}

// reset ends the incarnation of a session: all its state is removed except the former
// owners and the bid. Numbers of queue entries begin at 1 again. Late commands for the old
// incarnation do no harm, because they name a connection that is not the owner any more.
func (l *lifecycle) reset(s *session) {
	l.setDurable(s, false)
	l.setWill(s, nil)
	l.filters.unsubscribeAll(s)
	l.queues.discard(s)
	s.queue.NextSeq, s.queue.SentHi, s.queue.OpenSentHi = 1, 0, 0
	s.expiry = 0
	s.detachedAt = 0
	if x := s.extra; x != nil {
		l.book.CountExchanges(l.payerOf(s), -len(x.received))
		for _, r := range x.received {
			l.abandon(r)
		}
		s.extra = nil
		if len(x.former) > 0 || x.bid != nil {
			s.extra = &extra{former: x.former, bid: x.bid}
		}
	}
}

// tellEnded notes that a durable session ends, if it has something to lose. Call it before reset.
func (l *lifecycle) tellEnded(s *session, why string) {
	if l.eff != nil && s.durable && len(s.subs)+s.queue.Len() > 0 {
		l.eff.Ended = append(l.eff.Ended, Ended{s.client, why})
	}
}

// isOperator reports whether an Open only ends the session, for an operator. Operators have no payer.
func isOperator(c *shoalpb.Open) bool { return c.CleanStart && c.Payer == 0 }

// whyReplaced says why an Open begins a new session.
func whyReplaced(c *shoalpb.Open) string {
	switch {
	case !c.CleanStart:
		return endedByExpiry
	case isOperator(c):
		return endedByOperator
	}
	return endedByStart
}

// schedule updates the place of s among the deadlines. Call it after any change that may
// affect the next deadline of s. attach removes s from the deadlines.
func (l *lifecycle) schedule(s *session) {
	if s.owner != nil {
		return
	}
	at, ok := s.nextDeadline()
	switch place := int(s.place); {
	case ok && place == 0:
		l.deadlines.Push(deadline{at, s})
	case ok && l.deadlines.At(place).at != at:
		l.deadlines.Set(place, deadline{at, s})
	case !ok && place > 0:
		l.deadlines.Remove(place)
	}
	if ok && s.place == 1 && l.eff != nil {
		l.eff.DeadlineMoved = true
	}
}

// passTime handles deadlines that have passed, at most one page per entry.
func (l *lifecycle) passTime() {
	before := l.endedRefs()
	for n := 0; n < deadlinePage && l.endedRefs()-before < deadlineRefs; n++ {
		if l.deadlines.Len() == 0 || l.deadlines.First().at > l.clock {
			break
		}
		l.expire(l.deadlines.First().session)
	}
}

// expire publishes the Will of a session, or ends the session, if that is due.
func (l *lifecycle) expire(s *session) {
	if at, ok := s.nextDeadline(); !ok || at > l.clock {
		return
	}
	l.file.Touch(s)
	if at, ok := s.willAt(); ok && at <= l.clock {
		l.publishWill(s)
	}
	if at, ok := s.endsAt(); ok && at <= l.clock {
		l.tellEnded(s, endedByExpiry)
		l.reset(s)
	}
	l.settle(s)
}

// setDurable makes a session durable or transient.
func (l *lifecycle) setDurable(s *session, durable bool) {
	more := isSet(durable) - isSet(s.durable)
	l.book.CountSessions(l.payerOf(s), more, more*longName(s.client))
	s.durable = durable
}

// payerFor returns the user that pays for s when c opens it. That is the user of c, unless it takes over a session of
// another one and has used up its share: then that one goes on paying. Otherwise two users who take over each other's
// sessions could use up what all users share.
func (l *lifecycle) payerFor(s *session, c *shoalpb.Open) uint64 {
	of := l.payerOf(s).User
	if l.format < stream.FormatTaken || of == 0 || of == c.Payer || !s.durable || c.OnlyOwn || c.CleanStart && c.ExpiryS == 0 {
		return c.Payer
	}
	p := l.book.Use(quota.Key{User: c.Payer})
	defer l.book.Leave(p)
	if l.mayHaveSession(c) && l.mayHold(c.Payer, 1) && l.queues.shareRoom(p, 0) > 0 {
		return c.Payer
	}
	return of
}

// setPayer makes a user pay for the session's memory.
func (l *lifecycle) setPayer(s *session, user uint64) {
	former := l.payerOf(s)
	if former != nil && former.User == user {
		return
	}
	p := l.book.Use(quota.Key{User: user})
	s.payer = p.ID
	if former == nil { // a new session
		return
	}
	held := len(s.subs)*subscriptionBytes + willBytes(s.will())
	shared, exchanges, noted := 0, 0, 0
	if s.extra != nil {
		exchanges = len(s.extra.received)
		for _, r := range s.extra.replays {
			noted += r.live.Bytes()
		}
	}
	for _, sub := range s.subs {
		shared += l.sharedBytes(sub.filter.name)
		if l.filters.bearer(sub.filter) == s {
			held += filterBytes(sub.filter.name)
		}
	}
	quota.Move(former, p, quota.Counts{
		Sessions: uint32(isSet(s.durable)), Names: uint32(isSet(s.durable) * longName(s.client)), Queued: uint32(s.queue.Len()), Heavy: uint32(s.queue.Heavy()),
		Held: uint64(held), Shared: uint64(shared), Noted: uint64(noted), Exchanges: uint32(exchanges),
	})
	l.book.Leave(former)
}
