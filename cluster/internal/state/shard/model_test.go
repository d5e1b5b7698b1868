package shard

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// model is a shard written with lists and maps alone, as plainly as possible:
// messages are copied into each queue, nothing is counted twice, everything is
// searched from the start. It has no checkpoints. Machine must behave alike.
type model struct {
	config   Config
	limits   Limits
	budget   int
	debt     int
	sessions map[string]*modelSession
	streams  map[string]map[uint64]*shoalpb.Answer // consumed numbers by source
	minBoot  map[string]uint64
	fenceNo  uint64
	clock    uint64
	index    uint64 // of the entry
	due      map[uint64]*modelDue
	nextDue  uint64
	sender   uint32 // the shard that has sent the running Append, or 0
	boxes    map[string]*modelBox
	routes   map[string]*modelRoute
	shares   map[string]*modelShare
	moved    []string // shares whose members came or went in this entry
	retained map[string]*modelRetained
	cache    modelCache
	replays  uint64                  // begun
	statuses []*shoalpb.ClientStatus // changes that were not announced
	told     uint64                  // changes that were
	format   uint32                  // highest of the entries
	left     int                     // what the entry may sweep still
	queued   map[uint64]int          // by payer, before the message that sessions are getting; nil if there is none
	loading  *modelLoading           // nil if no backup is being loaded
	loaded   string                  // the last backup that was loaded completely
}

type modelSession struct {
	client                       string
	durable                      bool
	owner                        *shoalpb.Owner
	former                       []*shoalpb.Owner
	expiry, window, shareWindow  uint32
	loan                         uint32
	loanEnded                    bool
	limits, laterLimits          *shoalpb.QueueLimits
	will                         *shoalpb.Will
	willConn, detached           uint64
	lastConn                     uint64 // of the last owner, if detached in format 2
	bid                          *modelBid
	wills                        map[uint64]map[string]bool // what dispatched Wills wait for, by connection
	subs                         map[string]*shoalpb.Subscription
	queue                        []*modelEntry
	seq, sentHi, openHi, dropped uint64
	exchanges                    []*modelExchange
	replays                      []*modelSend
	payer                        uint64
	hasUser                      bool
	announced                    bool
	values                       int    // the retained messages that its owner was sent with QoS 0
	partly                       bool   // a backup has loaded a part of its queue, and nothing else
	restored                     uint64 // see noteRestored
	unseen                       uint64 // the client may have seen lower numbers: see queue.Queue.Resume
}

type modelEntry struct {
	seq, until       uint64
	qos              uint32
	released, retain bool
	value            bool // newer messages do not push it out
	ids              []uint32
	share            string
	passed           []string // who passed it on
	message          *shoalpb.Message
	cached           *modelCached // what its page has referred to
	late             uint64
}

type modelExchange struct {
	id, hash uint64
	conn     uint64
	released bool
	waits    map[string]bool // "target n"
	retained string          // one of waits
	whole    bool
	refused  bool
}

// modelBox is an outbox: what is unanswered by number.
type modelBox struct {
	target *shoalpb.Target
	next   uint64
	list   map[uint64]*shoalpb.Command
	until  map[uint64]uint64 // when messages expire
	unsent uint64            // number of the first that a dead process cannot have got, if not 0
}

// modelRoute is what the directory was told last about a filter.
type modelRoute struct {
	qos   uint32
	n     uint64
	seats memberCount // of a Shared Subscription
}

func newModel(c Config) *model {
	return &model{
		config: c, limits: c.limits, sessions: map[string]*modelSession{}, streams: map[string]map[uint64]*shoalpb.Answer{},
		minBoot: map[string]uint64{}, boxes: map[string]*modelBox{}, due: map[uint64]*modelDue{}, routes: map[string]*modelRoute{}, shares: map[string]*modelShare{},
		retained: map[string]*modelRetained{},
	}
}

func (m *model) apply(index uint64, e *shoalpb.Entry) (results []*shoalpb.BatchAnswer) {
	place := uint64(0)
	m.index = index
	m.clock, m.format = max(m.clock, e.ClockMs), max(m.format, e.Format)
	m.left = m.config.sweepPage
	m.sweep()
	m.pass()
	m.passRetained()
	for _, p := range e.Proposals {
		var answer *shoalpb.BatchAnswer
		switch {
		case p.Batch != nil:
			answer = m.batch(p.Batch, index<<20+place)
			answer.Index = index
			place += uint64(len(p.Batch.Commands))
		case p.Fence != nil:
			m.fence(p.Fence)
		case p.Tick != nil: // the clock was all
		case p.Dispatch != nil:
			m.dispatch(p.Dispatch)
		case p.Page != nil:
			m.page(p.Page)
		case p.Announce != nil:
			m.announce(p.Announce)
		case p.Limits != nil:
			m.limits = limitsFromProto(p.Limits).Or(m.config.limits)
		case p.RulesVersion != nil: // no session of a world has rules: see spare_test.go
		case p.Purge != nil:
			for _, client := range p.Purge.Clients {
				if s := m.sessions[client]; s != nil {
					m.removeExpired(s)
				}
			}
		case p.Budget != nil:
			m.setBudget(p.Budget)
		case p.Relieve != nil:
			m.relieve(p.Relieve)
		case p.Behind != nil:
			m.setBehind(p.Behind)
		case p.Load != nil:
			m.load(p.Load)
		default:
			m.answered(p.OutboxAnswered)
		}
		results = append(results, answer)
	}
	m.payDebt()
	m.trimCache()
	moved := m.moved
	m.moved = nil
	for _, f := range moved {
		m.routeShare(f)
	}
	return results
}

func (m *model) batch(b *shoalpb.Batch, conn uint64) *shoalpb.BatchAnswer {
	consumed := m.streams[source(b)]
	last := uint64(len(consumed))
	a := &shoalpb.BatchAnswer{Fence: m.fenceNo, Last: last}
	switch {
	case b.Node != "" && b.Boot < m.minBoot[b.Node]:
		a.Refusal, a.Last = shoalpb.Refusal_REFUSAL_FENCED, 0
		return a
	case b.Fence > m.fenceNo:
		a.Refusal = shoalpb.Refusal_REFUSAL_FENCE_AHEAD
		return a
	case b.First > last+1:
		a.Refusal = shoalpb.Refusal_REFUSAL_GAP
		return a
	}
	if consumed == nil {
		consumed = map[uint64]*shoalpb.Answer{}
		m.streams[source(b)] = consumed
	}
	for n := range consumed {
		if n <= b.Answered {
			consumed[n] = nil
		}
	}
	for i, c := range b.Commands {
		n := b.First + uint64(i)
		if n > last {
			if consumed[n] = m.command(b, c, conn+uint64(i)); consumed[n] != nil {
				consumed[n].N = n
			}
			a.Last = n
		}
		if consumed[n] != nil {
			a.Answers = append(a.Answers, consumed[n])
		}
	}
	return a
}

func (m *model) command(b *shoalpb.Batch, c *shoalpb.Command, conn uint64) *shoalpb.Answer {
	switch {
	case c.Append != nil:
		m.sender = b.Group
		if m.appendAll(c.Append.Message, c.Append.Picks) && b.Node != "" {
			return refuse(shoalpb.Code_CODE_QUEUE_FULL)
		}
		return nil
	case c.Retain != nil:
		if !m.retain(c.Retain.Message, m.until(c.Retain.Message), b.Node != "") {
			if m.format >= logformat.FormatTaken {
				return refuse(shoalpb.Code_CODE_RETAIN_FULL)
			}
			return refuse(shoalpb.Code_CODE_QUOTA)
		}
		return nil
	case c.Open != nil:
		return m.open(c.Open, &shoalpb.Owner{Node: b.Node, Boot: b.Boot, Conn: conn})
	case c.Drained != nil:
		m.drained(c.Drained.Client, c.Drained.Conn)
		return nil
	case c.EndOffline != nil:
		return m.endOffline(c.EndOffline)
	case c.SetQueueLimits != nil:
		return m.setQueueLimits(c.SetQueueLimits)
	case c.Confirm != nil:
		return m.confirm(c.Confirm)
	case c.Close.GetRefused():
		return m.refuse(c.Close)
	}
	s := m.ownerOf(c)
	switch {
	case s == nil:
		if c.Close != nil {
			m.resolveDoubt(c.Close)
		}
		if c.Close.GetDiscardWill() {
			m.discard(c.Close)
		}
		if c.Close.GetDrained() {
			m.drained(c.Close.Client, c.Close.Conn)
		}
		return notOwner()
	case c.Close != nil:
		m.close(s, c.Close)
	case !s.durable:
		return notOwner()
	case c.Subscribe != nil:
		return m.subscribe(s, c.Subscribe)
	case c.Unsubscribe != nil:
		a := &shoalpb.UnsubscribeAnswer{}
		for _, f := range c.Unsubscribe.Filters {
			existed := s.subs[f] != nil
			a.Existed = append(a.Existed, existed)
			if !existed {
				continue
			}
			delete(s.subs, f)
			s.endSend(f)
			m.route(f)
			if isShared(f) && m.format < logformat.FormatRoom {
				m.passUnsent(s, f, backlog.MaxLimit, true)
			}
		}
		return &shoalpb.Answer{Unsubscribe: a}
	case c.Received != nil:
		return m.receive(s, c.Received)
	case c.Released != nil:
		return m.released(s, c.Released)
	case c.Release != nil:
		for _, e := range s.queue {
			if (e.seq == c.Release.Seq || slices.Contains(c.Release.More, e.seq)) && e.seq <= s.sentHi && e.qos == 2 {
				e.released = true
			}
		}
	default:
		m.ack(s, c.Ack)
	}
	return nil
}

// sendable is the highest seq that each connection may send.
func (m *model) sendable() map[uint64]uint64 {
	all := map[uint64]uint64{}
	for _, s := range m.sessions {
		if !m.attached(s) {
			continue
		}
		all[s.owner.Conn] = 0
		for _, e := range s.queue {
			if e.seq <= s.sentHi {
				all[s.owner.Conn] = e.seq
			}
		}
	}
	return all
}

// ownerOf finds the session of a command, if its connection owns it.
func (m *model) ownerOf(c *shoalpb.Command) *modelSession {
	for _, of := range []interface {
		GetClient() string
		GetConn() uint64
	}{c.Close, c.Subscribe, c.Unsubscribe, c.Received, c.Released, c.Release, c.Ack} {
		if s := m.sessions[of.GetClient()]; s != nil && m.attached(s) && s.owner.Conn == of.GetConn() {
			return s
		}
	}
	return nil
}

func (m *model) open(o *shoalpb.Open, owner *shoalpb.Owner) *shoalpb.Answer {
	if m.loading != nil {
		return nil
	}
	s := m.catchUp(o.Client)
	if o.OnlyOwn && m.isOthers(s, o.Payer) && (s.durable || !o.OwnsClient) {
		return refuse(shoalpb.Code_CODE_OTHER_PAYER)
	}
	if o.KeepsUsers && m.isOthers(s, o.Payer) && (s.durable || !o.OwnsClient) {
		if s.hasUser {
			return refuse(shoalpb.Code_CODE_OTHER_PAYER)
		}
		if s.payer != o.AnonymousPayer {
			return &shoalpb.Answer{Code: shoalpb.Code_CODE_OTHER_PAYER, Open: &shoalpb.OpenAnswer{UnprovenPayer: s.payer}}
		}
	}
	if o.Will != nil && body.ContentBytes(o.Will.Message) > int(m.limits.WillBytes) || !m.mayOpen(s, o) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	if o.Ask && s != nil {
		if a := m.askFirst(s, o, owner); a != nil {
			return a
		}
	}
	if s == nil {
		s = &modelSession{client: o.Client}
		m.sessions[o.Client] = s
	}
	m.dropBid(s)
	present := m.present(s, o)
	m.attach(s, o, owner, present)
	a := &shoalpb.OpenAnswer{
		Present: present, Conn: owner.Conn, SentHi: s.openHi, RestoredSeq: s.restored, Former: slices.Clone(s.former), Durable: s.durable,
	}
	if o.Ask && present && len(s.replays) == 0 {
		for _, filter := range slices.Sorted(maps.Keys(s.subs)) {
			a.Subscriptions, a.Route = append(a.Subscriptions, Fingerprint(s.subs[filter])), max(a.Route, m.routes[filter].n)
		}
	}
	return &shoalpb.Answer{Open: a}
}

// attach makes owner the owner of s.
func (m *model) attach(s *modelSession, o *shoalpb.Open, owner *shoalpb.Owner, present bool) {
	payer := m.payerFor(s, o)
	if !present {
		m.keepInDoubt(s)
	}
	if s.owner != nil {
		s.former = append(s.former, s.owner)
		m.detach(s, false)
	}
	if s.will != nil && !present {
		m.makeDue(s)
	}
	if !present {
		m.end(s)
		s.durable = o.ExpiryS > 0
	}
	if s.payer = payer; payer == o.Payer {
		s.hasUser = o.HasUser
	}
	s.owner, s.expiry, s.window = owner, o.ExpiryS, max(o.Window, 1)
	if s.laterLimits == nil {
		s.limits = o.Limits
	} else {
		s.laterLimits = cmp.Or(o.Limits, &shoalpb.QueueLimits{})
		m.endOperatorLimits(s)
	}
	s.shareWindow, s.loan, s.loanEnded = o.ShareWindow, o.Loan, false
	m.attend(s)
	if !o.CleanStart || o.Payer != 0 { // else an operator ends the session
		m.changeStatus(s, true)
	}
	s.will = o.Will
	s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool { return e.qos == 0 && e.seq <= s.sentHi })
	s.openHi = s.sentHi
	m.advance(s, 0)
}

func (m *model) drained(client string, conn uint64) {
	if s := m.sessions[client]; s != nil {
		m.endFormer(s, func(o *shoalpb.Owner) bool { return o.Conn == conn })
		m.settle(s)
	}
}

func (m *model) close(s *modelSession, c *shoalpb.Close) {
	if c.ExpiryS != nil {
		s.expiry = *c.ExpiryS
	}
	if c.SentHi != nil && (s.bid == nil || !s.bid.present && m.format >= logformat.FormatLosses) && len(s.queue) > 0 {
		sent := max(*c.SentHi, s.openHi)
		if !slices.ContainsFunc(s.queue, func(e *modelEntry) bool { return e.released && e.seq > sent && e.seq <= s.sentHi }) {
			m.recede(s, sent)
		}
	}
	if !c.Drained {
		s.former = append(s.former, s.owner)
	}
	offlineSince := s.detached
	if m.detach(s, c.DiscardWill); c.Unused {
		s.detached = offlineSince
	}
	m.settle(s)
}

// settle ends a session that nothing keeps.
func (m *model) settle(s *modelSession) {
	if s.owner != nil || s.durable && s.expiry > 0 || s.bid != nil || s.partly {
		return
	}
	m.end(s)
	if len(s.former) == 0 {
		delete(m.sessions, s.client)
	}
}

// end ends the state of a session.
func (m *model) end(s *modelSession) {
	filters := slices.Sorted(maps.Keys(s.subs))
	for _, f := range filters {
		delete(s.subs, f)
		m.route(f)
	}
	m.passOn(s, nil, slices.DeleteFunc(s.queue, func(e *modelEntry) bool { return !m.passes(s, e) }))
	for _, x := range s.exchanges {
		m.abandon(s, x)
	}
	*s = modelSession{client: s.client, payer: s.payer, hasUser: s.hasUser, owner: s.owner, former: s.former, lastConn: s.lastConn, wills: s.wills, subs: map[string]*shoalpb.Subscription{}}
}

func (m *model) subscribe(s *modelSession, c *shoalpb.Subscribe) *shoalpb.Answer {
	a := &shoalpb.SubscribeAnswer{}
	most := int(m.limits.Subscriptions)
	if own := int(s.limits.GetSubscriptions()); own > 0 {
		most = min(most, own)
	}
	total, long, more := len(s.subs), 0, 0
	for filter := range s.subs {
		long += len(filter) * boolToInt(len(filter) > m.config.longFilter)
	}
	for _, sub := range c.Subscriptions {
		if s.subs[sub.Filter] == nil {
			total++
			more += len(sub.Filter) * boolToInt(len(sub.Filter) > m.config.longFilter)
		}
		if more > 0 && long+more > int(m.limits.SubscriptionBytes) {
			return refuse(shoalpb.Code_CODE_QUOTA)
		}
		if total > most && (total > len(s.subs) || m.format < logformat.FormatShortages) {
			return refuse(shoalpb.Code_CODE_QUOTA)
		}
	}
	for _, sub := range c.Subscriptions {
		if _, _, shared, err := topic.ParseShare(sub.Filter); shared && sub.NoLocal || err != nil {
			return refuse(shoalpb.Code_CODE_QUOTA)
		}
	}
	if !m.mayHold(s.payer, m.newBytes(s, c.Subscriptions)) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	for i, sub := range c.Subscriptions {
		a.Existed = append(a.Existed, s.subs[sub.Filter] != nil)
		s.subs[sub.Filter] = sub
		m.replay(s, sub, a.Existed[i], c.Replay[i])
		m.route(sub.Filter)
		a.Route = max(a.Route, m.routes[sub.Filter].n)
	}
	return &shoalpb.Answer{Subscribe: a}
}

// route tells the directory of a filter if what it was told is not so any more.
func (m *model) route(filter string) {
	if isShared(filter) {
		m.routeShare(filter)
		return
	}
	has, qos := false, uint32(0)
	for _, s := range m.sessions {
		if sub := s.subs[filter]; sub != nil {
			has, qos = true, max(qos, sub.Qos)
		}
	}
	told := m.routes[filter]
	if has == (told != nil) && (told == nil || told.qos == qos) {
		return
	}
	n := m.push(&shoalpb.Target{}, &shoalpb.Command{Route: &shoalpb.RouteChange{Filter: filter, Present: has, Qos: qos}})
	delete(m.routes, filter)
	if has {
		m.routes[filter] = &modelRoute{qos: qos, n: n}
	}
}

func (m *model) push(t *shoalpb.Target, c *shoalpb.Command) uint64 {
	b := m.boxes[targetText(t)]
	if b == nil {
		b = &modelBox{target: t, next: 1, list: map[uint64]*shoalpb.Command{}, until: map[uint64]uint64{}}
		m.boxes[targetText(t)] = b
	}
	b.list[b.next] = c
	b.next++
	return b.next - 1
}

// appendAll gives a message to all sessions that match, and tells whether one
// refused it.
func (m *model) appendAll(msg *shoalpb.Message, picks []*shoalpb.Pick) (rejected bool) {
	return m.appendUntil(msg, m.until(msg), picks)
}

// appendUntil is appendAll for a message that expires at until.
func (m *model) appendUntil(msg *shoalpb.Message, until uint64, picks []*shoalpb.Pick) (rejected bool) {
	m.uncache(msg, picks)
	only := len(picks) > 0 && picks[0].Only
	m.countQueued()
	for _, s := range m.sessions {
		if only {
			break
		}
		if until <= m.clock {
			continue
		}
		for _, c := range m.copies(s, msg) {
			rejected = m.giveCopy(s, c, msg, until) || rejected
		}
	}
	m.queued = nil
	for _, p := range picks {
		rejected = m.pick(p, msg, until) || rejected
	}
	m.payDebt()
	return rejected
}

// advance lets the first unfinished entries be sent, more of them if the client has just
// acknowledged many.
