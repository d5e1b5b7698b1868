package shard

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file chooses the member of a Shared Subscription that gets a message.

// choice is a member, with its place in the list from which it was chosen. sub is nil for nobody.
type choice struct {
	sub   *subscription
	place int
}

// chooseMember returns the member that gets a message of the given size, published with qos. Connected members come
// first, unless their queues are full. Members that have passed the message on are left out, and for a stored message
// those with QoS 0. Barred members come last.
func (m *machine) chooseMember(sh *share, p *shoalpb.Pick, qos uint8, size int) choice {
	if sh == nil {
		return choice{}
	}
	if sh.entitled != nil {
		if c := m.chooseOf(sh, sh.entitled, p, qos, size); c.sub != nil {
			return c
		}
	}
	return m.chooseOf(sh, sh, p, qos, size)
}

// chooseOf is chooseMember for the lists in members.
func (m *machine) chooseOf(sh, members *share, p *shoalpb.Pick, qos uint8, size int) choice {
	c := m.chooseAmong(sh, members.attached, p, size, func(sub *subscription) bool {
		return sub.session.attached() && (!p.Stored || sub.options.qos() > 0)
	})
	if qos == 0 || c.sub != nil && (!m.rules.AvoidsFullMembers || isPinned(p) || !m.isMemberFull(c.sub, size)) {
		return c
	}
	among := members.storing
	if !m.rules.OnlyStoringMembers {
		among = members.subs
	}
	other := m.chooseAmong(sh, among, p, size, func(sub *subscription) bool { return min(qos, sub.options.qos()) > 0 })
	if c.sub == nil || other.sub != nil && !m.isMemberFull(other.sub, size) {
		return other
	}
	return c
}

// isPinned reports whether a message must go to the member that its hint names, even if that queue is
// full. A redispatched message is not pinned, because it is out of order anyway.
func isPinned(p *shoalpb.Pick) bool { return p.Hint != 0 && !p.Loose && !p.Only }

func (m *machine) isMemberFull(sub *subscription, size int) bool {
	return m.queueLoad(sub.session, size).full
}

// chooseAmong chooses among the members for which canTake returns true. Unless the pick names one, members with room in their
// queues come first, then those with the fewest waiting messages, then those on the pick's node. While no member is behind, the
// node counts before the messages. Among equals the next in turn is chosen.
func (m *machine) chooseAmong(sh *share, among []*subscription, p *shoalpb.Pick, size int, canTake func(*subscription) bool) (c choice) {
	if len(p.Passed) > 0 {
		canTake = excludePassed(p, canTake)
	}
	start := sh.turn
	if p.Loose {
		start = p.Hint
	} else if c := hintedMember(among, p, canTake); c.sub != nil && (!p.Keyed || isPinned(p) || !m.isMemberFull(c.sub, size)) {
		return c
	}
	var best queueLoad
	bestIsNear := false
	for i := range min(len(among), pickScan) {
		at := int((start + uint64(i)) % uint64(len(among)))
		if !canTake(among[at]) {
			continue
		}
		s := among[at].session
		load, near := m.queueLoad(s, size), p.Near != 0 && s.attached() && topic.Key(s.owner.node) == p.Near
		isBetter := load.less(best)
		if near != bestIsNear && (load == best || load.full == best.full && sh.behind == 0 && m.rules.NearComesFirst) {
			isBetter = near
		}
		if c.sub == nil || isBetter {
			c, best, bestIsNear = choice{among[at], at}, load, near
		}
	}
	return c
}

// hintedMember returns the member that the hint of a pick names, if it has one.
func hintedMember(among []*subscription, p *shoalpb.Pick, canTake func(*subscription) bool) (c choice) {
	if p.Hint == 0 || len(among) == 0 {
		return c
	}
	if !p.Keyed || len(among) > topic.MaxSeats {
		if at := int(p.Hint % uint64(len(among))); canTake(among[at]) {
			return choice{among[at], at}
		}
		return c
	}
	var best uint64
	for at, sub := range among {
		if a := topic.Affinity(p.Hint, topic.Key(sub.session.client)); (c.sub == nil || a > best) && canTake(sub) {
			c, best = choice{sub, at}, a
		}
	}
	return c
}

// excludePassed returns a canTake that leaves out the members that have passed the message on.
func excludePassed(p *shoalpb.Pick, canTake func(*subscription) bool) func(*subscription) bool {
	return func(sub *subscription) bool { return canTake(sub) && !slices.Contains(p.Passed, sub.session.client) }
}

// takeTurn returns the member that gets a message, nil if there is none. The next turn then
// begins after this member, unless the pick named the member.
func (m *machine) takeTurn(p *shoalpb.Pick, qos uint8, size int) *subscription {
	sh := m.filters.shares[p.Share]
	c := m.chooseMember(sh, p, qos, size)
	if c.sub != nil && p.Hint == 0 {
		m.file.Touch(sh)
		sh.turn = uint64(c.place) + 1
	}
	return c.sub
}

// CanTake reports whether this shard has a member that can take a message published with
// qos.
func (m *machine) CanTake(p *shoalpb.Pick, qos uint8) bool {
	return m.chooseMember(m.filters.shares[p.Share], p, qos, 0).sub != nil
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
		return queueLoad{full: m.queues.Room(m.handle(s)) <= 0}
	}
	full := !m.queues.Fits(m.handle(s), 1, size)
	if m.rules.InFlightIsNoLoad && s.attached() {
		// Messages in flight do not count. Otherwise a member that acknowledges a little
		// faster would get the others' turns.
		queued = max(0, queued+1-s.queue.MemberWindow())
	}
	return queueLoad{full, queued}
}
