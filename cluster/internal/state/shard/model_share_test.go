package shard

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// modelShare is what a Shared Subscription has besides its members.
type modelShare struct {
	turn   uint64
	behind uint32
}

// members of a Shared Subscription in order of their names.
func (m *model) members(share string, attached bool) (list []*modelSession) {
	for _, client := range slices.Sorted(maps.Keys(m.sessions)) {
		if s := m.sessions[client]; s.subs[share] != nil && (s.owner != nil || !attached) {
			list = append(list, s)
		}
	}
	return list
}

// attend notes that the directory may have to be told at the end of the entry.
func (m *model) attend(s *modelSession) {
	for _, f := range slices.Sorted(maps.Keys(s.subs)) {
		if isShared(f) && !slices.Contains(m.moved, f) {
			m.moved = append(m.moved, f)
		}
	}
}

type memberCount struct {
	qos                uint8
	members, attached  int
	behind, atMostOnce uint32
	seats              topic.Seats
}

// seatsOf is what the directory has to know of a Shared Subscription.
func (m *model) seatsOf(share string) (w memberCount) {
	for _, s := range m.members(share, false) {
		w.qos = max(w.qos, uint8(s.subs[share].Qos))
		w.members++
		w.attached += boolToInt(s.owner != nil)
		w.atMostOnce += uint32(boolToInt(s.owner != nil && s.subs[share].Qos == 0))
	}
	w.behind = min(m.behindOf(share), uint32(w.attached))
	var seats []byte
	for _, s := range m.members(share, w.attached > 0) {
		if s.owner != nil {
			seats = topic.AppendSeat(seats, s.client, s.owner.Node)
		} else if s.subs[share].Qos > 0 {
			seats = topic.AppendSeat(seats, s.client, "")
		}
	}
	w.seats = topic.Seats(seats)
	return w
}

func (m *model) routeShare(share string) {
	told, now := m.routes[share], m.seatsOf(share)
	change := &shoalpb.RouteChange{
		Filter: share, Present: now.members > 0, Qos: uint32(now.qos), Members: uint32(now.members), Attached: uint32(now.attached),
	}
	if m.format >= logformat.FormatFlow {
		change.Behind, change.Seats = now.behind, []byte(now.seats)
	} else if told != nil {
		told.seats.seats = now.seats
	}
	if m.format >= logformat.FormatRoom {
		change.AtMostOnce = now.atMostOnce
	} else if told != nil {
		told.seats.atMostOnce = now.atMostOnce
	}
	if told == nil && now.members == 0 || told != nil && told.seats == now {
		return
	}
	n := m.push(&shoalpb.Target{}, &shoalpb.Command{Route: change})
	if now.members == 0 {
		delete(m.routes, share)
		delete(m.shares, share)
		m.moved = slices.DeleteFunc(m.moved, func(f string) bool { return f == share })
		return
	}
	m.routes[share] = &modelRoute{qos: uint32(now.qos), n: n, seats: now}
}

// setBehind records how many members are behind.
func (m *model) setBehind(c *shoalpb.Behind) {
	if m.routes[c.Share] != nil {
		m.shares[c.Share] = &modelShare{m.turnOf(c.Share), c.Members}
		m.routeShare(c.Share)
	}
}

func (m *model) behindOf(share string) uint32 {
	if sh := m.shares[share]; sh != nil {
		return sh.behind
	}
	return 0
}

// best returns the member of list that suits a message best among those that are able, and its place.
func (m *model) best(p *shoalpb.Pick, msg *shoalpb.Message, list []*modelSession, able func(*modelSession) bool) (*modelSession, int) {
	start := m.turnOf(p.Share)
	if p.Loose {
		start = p.Hint
	}
	n := uint64(max(len(list), 1))
	turns := slices.DeleteFunc(slices.Concat(list[start%n:], list[:start%n]), func(s *modelSession) bool { return !able(s) })
	if len(turns) == 0 {
		return nil, 0
	}
	if p.Keyed {
		s := slices.MaxFunc(turns, func(a, b *modelSession) int {
			return cmp.Compare(topic.Affinity(p.Hint, topic.Key(a.client)), topic.Affinity(p.Hint, topic.Key(b.client)))
		})
		if !p.Only || !m.crowded(s, msg) {
			return s, 0
		}
	} else if s := list[p.Hint%n]; p.Hint != 0 && !p.Loose && able(s) {
		return s, 0
	}
	far := func(s *modelSession) int { return boolToInt(!m.attached(s) || topic.Key(s.owner.Node) != p.Near) }
	s := slices.MinFunc(turns, func(a, b *modelSession) int {
		nearFirst := boolToInt(m.format >= logformat.FormatLoans && m.behindOf(p.Share) == 0)
		return cmp.Or(boolToInt(m.crowded(a, msg))-boolToInt(m.crowded(b, msg)), nearFirst*(far(a)-far(b)), m.behind(a)-m.behind(b), far(a)-far(b))
	})
	return s, slices.Index(list, s)
}

// pick gives a message to a member.
func (m *model) pick(p *shoalpb.Pick, msg *shoalpb.Message, until uint64) (rejected bool) {
	flow := m.format >= logformat.FormatFlow
	chosen, place := m.best(p, msg, m.members(p.Share, true), func(s *modelSession) bool {
		return m.attached(s) && !slices.Contains(p.Passed, s.client) && (!p.Stored || s.subs[p.Share].Qos > 0)
	})
	if msg.Qos > 0 {
		list := m.members(p.Share, false)
		if m.format >= logformat.FormatTaken {
			list = slices.DeleteFunc(list, func(s *modelSession) bool { return s.subs[p.Share].Qos == 0 })
		}
		other, at := m.best(p, msg, list, func(s *modelSession) bool { return s.subs[p.Share].Qos > 0 && !slices.Contains(p.Passed, s.client) })
		free := flow && (p.Hint == 0 || p.Loose || p.Only)
		if chosen == nil || free && m.crowded(chosen, msg) && other != nil && !m.crowded(other, msg) {
			chosen, place = other, at
		}
	}
	if chosen == nil {
		if msg.Qos > 0 {
			if p = again(p); p.Passed != nil || p.Without != nil {
				p.Without = slices.Concat(p.Without, []*shoalpb.Target{{Group: m.config.Group}})
			}
			m.seek(msg, until, p)
		}
		return false
	}
	if p.Hint == 0 {
		m.shares[p.Share] = &modelShare{uint64(place) + 1, m.behindOf(p.Share)}
	}
	isMoved, isFull := p.Stored && m.format >= logformat.FormatLastWord, m.crowded(chosen, msg)
	if isMoved && m.attached(chosen) {
		isFull = m.isAtOwnLimit(chosen, msg)
	}
	if p.Stored && (isFull || !m.attached(chosen) && m.isHalfFull(chosen)) {
		p = again(p)
		p.Waits = true
		m.seek(msg, until, p)
		return false
	}
	if p.Returnable && m.sender != 0 && isFull {
		m.hand(msg, until, &shoalpb.Target{Group: m.sender}, []*shoalpb.Pick{again(p)})
		return false
	}
	sub := chosen.subs[p.Share]
	e := &modelEntry{message: msg, until: until, qos: min(sub.Qos, msg.Qos), retain: msg.Retain && sub.RetainAsPublished, share: p.Share, passed: p.Passed}
	if sub.Identifier != 0 {
		e.ids = []uint32{sub.Identifier}
	}
	if flow && p.Passed == nil && p.Without != nil {
		e.passed = []string{""}
	}
	e.value = m.format >= logformat.FormatLightQueues && e.qos == 0
	if isMoved && until > m.clock && (e.qos > 0 || p.Only) {
		m.addEntry(chosen, e)
		return false
	}
	return (e.qos > 0 || flow && p.Only) && until > m.clock && m.enqueue(chosen, e)
}

// behind is how many messages would wait if one more came.
func (m *model) behind(s *modelSession) int {
	if m.format >= logformat.FormatTaken && m.attached(s) {
		return max(0, len(s.queue)+1-min(int(s.window), s.mostShared()))
	}
	return len(s.queue)
}

// crowded tells that a queue may get no longer, or is not empty and has no room for a message.
func (m *model) crowded(s *modelSession, msg *shoalpb.Message) bool {
	return !m.mayQueue(s, 0) || m.isAtOwnLimit(s, msg)
}

func (m *model) isAtOwnLimit(s *modelSession, msg *shoalpb.Message) bool {
	messages, bytes := m.limitsOf(s)
	size := body.ContentBytes(msg)
	for _, e := range s.queue {
		size += body.ContentBytes(e.message)
	}
	return len(s.queue) > 0 && (len(s.queue) >= messages || size > bytes)
}

func (m *model) isHalfFull(s *modelSession) bool {
	messages, bytes := m.limitsOf(s)
	size := 0
	for _, e := range s.queue {
		size += body.ContentBytes(e.message)
	}
	return 2*len(s.queue) >= messages || 2*size >= bytes
}

// passes tells that an entry goes to another member.
func (m *model) passes(s *modelSession, e *modelEntry) bool {
	return e.share != "" && (e.seq > s.sentHi || e.qos == 1) && e.until > m.clock
}

func again(p *shoalpb.Pick) *shoalpb.Pick {
	return &shoalpb.Pick{Share: p.Share, Only: true, Passed: p.Passed, Without: p.Without, Stored: p.Stored, Home: p.Home, Owner: p.Owner, Policy: p.Policy}
}

// pickOf returns the pick for an entry that leaves the queue of s. home is nil if it cannot come back.
func (m *model) pickOf(s, home *modelSession, e *modelEntry) *shoalpb.Pick {
	p := &shoalpb.Pick{Share: e.share, Only: true, Passed: e.passed, Stored: m.format >= logformat.FormatRoom && e.qos > 0}
	if p.Stored && m.format >= logformat.FormatLastWord {
		p.Owner, p.Policy = s.payer, s.limits.GetPolicy()
	}
	if p.Stored && home != nil {
		p.Home = &shoalpb.Home{Client: home.client, Conn: home.lastConn, Qos: e.qos, Retain: e.retain, Identifiers: e.ids}
		if home.owner != nil {
			p.Home.Conn = home.owner.Conn
		}
	}
	return p
}

// passOn makes entries due for other members.
func (m *model) passOn(s, home *modelSession, list []*modelEntry) {
	if !s.durable { // only random backups give it a queue
		home = nil
	}
	for _, e := range list {
		m.seek(e.message, e.until, m.pickOf(s, home, e))
	}
}

// seek makes a message due for another member.
func (m *model) seek(msg *shoalpb.Message, until uint64, p *shoalpb.Pick) {
	m.nextDue++
	m.due[m.nextDue] = &modelDue{message: msg, until: until, pick: p}
}

// refused passes an entry on that its client may not receive, unless a former
// connection may have begun with it. Nobody else gets a message with QoS 0; only random backups have
// one with an entry of QoS 1.
func (m *model) refused(s *modelSession, e *modelEntry) {
	if e.share != "" && e.message.Qos > 0 && e.until > m.clock && (e.qos == 1 || e.seq > s.openHi && !e.released) {
		p := m.pickOf(s, nil, e)
		if m.format < logformat.FormatLosses || s.subs[e.share] != nil {
			p.Passed = slices.Concat(e.passed, []string{s.client})
		} else if p.Stored && e.passed == nil {
			p = m.pickOf(s, s, e)
			p.Home.Passed = true
		}
		m.seek(e.message, e.until, p)
	}
}

// missProcess makes the picks of a message to a dead process due.
func (m *model) missProcess(msg *shoalpb.Message, until uint64, picks []*shoalpb.Pick) {
	for _, p := range picks {
		if msg.Qos > 0 {
			m.seek(msg, until, again(p))
		}
	}
}

// passUnsent takes unsent entries out of a queue.
func (m *model) passUnsent(s *modelSession, share string, limit int, refused bool) {
	var passed []*modelEntry
	s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
		if e.passed != nil && !refused { // it would come back
			return false
		}
		if e.seq <= s.sentHi || e.share != share || len(passed) == limit || !m.passes(s, e) {
			return false
		}
		passed = append(passed, e)
		return true
	})
	m.passOn(s, s, passed)
	s.renumber()
}

// relieve passes messages of a member on.
func (m *model) relieve(c *shoalpb.Relieve) {
	switch s, limit := m.sessions[c.Client], c.Limit; {
	case s == nil:
	case !c.Sent && (!m.attached(s) || m.format >= logformat.FormatFlow):
		m.passUnsent(s, c.Share, int(c.Limit), c.Refused)
	case c.Sent && s.owner == nil && s.bid == nil && m.clock >= s.detached+offlineHoldMs:
		s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
			if limit == 0 || e.seq > s.sentHi || e.qos != 1 || e.share != c.Share {
				return false
			}
			if limit--; m.passes(s, e) {
				m.passOn(s, s, []*modelEntry{e})
			}
			return true
		})
	}
}

// recede lowers sentHi, and passes on what was not sent of the Shared Subscriptions that s has left.
func (m *model) recede(s *modelSession, sent uint64) {
	was := s.sentHi
	s.sentHi = min(was, sent)
	s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
		goes := m.format == logformat.FormatLosses && e.seq > s.sentHi && e.seq <= was && s.subs[e.share] == nil && m.passes(s, e)
		if goes {
			m.passOn(s, nil, []*modelEntry{e})
		}
		return goes
	})
}

// keepInDoubt lets the shared QoS 2 messages that only the owner may have sent wait for its Close.
func (m *model) keepInDoubt(s *modelSession) {
	for _, e := range s.queue {
		if m.format >= logformat.FormatLosses && m.attached(s) && e.share != "" && e.qos == 2 && !e.released && e.seq > s.openHi && e.seq <= s.sentHi {
			m.passOn(s, nil, []*modelEntry{e})
			d := m.due[m.nextDue]
			d.client, d.conn, d.seq = s.client, s.owner.Conn, e.seq
		}
	}
}

func (m *model) resolveDoubt(c *shoalpb.Close) {
	for _, id := range slices.Sorted(maps.Keys(m.due)) {
		if d := m.due[id]; d.seq != 0 && d.client == c.Client && d.conn == c.Conn {
			if delete(m.due, id); c.SentHi != nil && d.seq > *c.SentHi {
				m.seek(d.message, d.until, d.pick)
			}
		}
	}
}
