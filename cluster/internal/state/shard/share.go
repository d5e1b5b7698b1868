package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/share"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tells package share what it must know of members, and sends the routes that it announces.

// Shares returns the Shared Subscriptions with members in this shard. The view is valid while the caller has the lock.
func (m *machine) Shares() share.View[*subscription] { return m.shares.View() }

// seat returns the node on which s counts as a connected member, or "".
func (s *session) seat() string {
	if !s.isSeated() {
		return ""
	}
	return s.owner.node
}

// updateSeats must follow each change of s.isSeated.
func (m *machine) updateSeats(s *session) {
	for _, sub := range s.subs.shared() {
		m.shares.Seat(sub.filter.name, s.client, s.seat())
	}
}

// updateBarred must follow each change of s.
func (m *machine) updateBarred(s *session) {
	if rules := s.queue.PresentRules(); len(rules) > 0 || m.Shares().HasBarred() { // no queue has any before format 19
		for _, sub := range s.subs.shared() {
			m.shares.FollowRules(sub.filter.name, s.client, rules)
		}
	}
}

// sendShareRoutes tells the directory of those of these Shared Subscriptions that have changed.
func (m *machine) sendShareRoutes(names ...string) {
	for _, name := range names {
		if change := m.shares.Announce(name); change != nil {
			m.shares.NoteRoute(name, m.pushRoute(change))
		}
	}
}

func (m *machine) applyBehind(c *shoalpb.Behind) {
	if m.shares.SetBehind(c.Share, c.Members) {
		m.sendShareRoutes(c.Share)
	}
}

// loadOf returns how s would take a message of size bytes.
func (m *machine) loadOf(s *session, size int) share.Load {
	l := share.Load{IsAttached: s.attached(), Ahead: s.queue.Len()}
	if l.Ahead == 0 {
		l.IsFull = m.queues.Room(m.handle(s)) <= 0
		return l
	}
	l.IsFull = !m.queues.Fits(m.handle(s), 1, size)
	if m.rules.InFlightIsNoLoad && l.IsAttached { // or a member that acknowledges a little faster would get the others' turns
		l.Ahead = max(0, l.Ahead+1-s.queue.MemberWindow())
	}
	return l
}

// loads returns loadOf for any member.
func (m *machine) loads(size int) func(*subscription) share.Load {
	return func(sub *subscription) share.Load { return m.loadOf(sub.session, size) }
}

// CanTake reports whether this shard has a member that can take a message published with qos.
func (m *machine) CanTake(p *shoalpb.Pick, qos uint8) bool {
	_, ok := m.shares.Choose(p, qos, m.loads(0))
	return ok
}

// passFromBarred makes a new message due, because its node has chosen this shard before it knew that sub is barred. It counts as
// stored, so no limit drops it, even if it comes back.
func (m *machine) passFromBarred(b **body.Body, message *shoalpb.Message, sub *subscription) {
	s := sub.session
	p := &shoalpb.Pick{Share: sub.filter.name, Only: true, Stored: true, Owner: m.payerOf(s).User, Policy: s.queue.Policy()}
	m.addDue(&due.Message{Body: m.useBody(b, message), Pick: p})
}

// ShareMembers returns the members of a Shared Subscription, at most limit of them. Connected members come before the others.
// taker is the one that got the latest message of a topic, "" if that is unknown.
func (m *machine) ShareMembers(name, topicName string, limit int) (clients []string, taker string) {
	for sub := range m.shares.Connected(name) {
		if len(clients) < limit && sub.session.attached() {
			clients = append(clients, sub.session.client)
		}
	}
	for sub := range m.shares.Members(name) {
		if len(clients) < limit && !sub.session.attached() {
			clients = append(clients, sub.session.client)
		}
	}
	return clients, m.shares.Taker(name, topicName)
}
