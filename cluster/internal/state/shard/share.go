package shard

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// share is the filter of a Shared Subscription (MQTT 5 §4.8.2), with its members; its row replaces that
// of the filter. Shards do not match it, because the publisher's node chooses which shard gets a
// message.
type share struct {
	*filter
	// attached are the connected members. Both attached and filter.subs are sorted by client, so that
	// all replicas choose the same member. During a sweep, detached counts the elements of attached
	// that are not connected any more: see removeDetached.
	attached []*subscription
	detached int
	// storing are the members whose sessions store messages while they are away: those with QoS 1 or 2.
	// They are also ascending by client.
	storing []*subscription
	// barred counts the barred members. entitled has the lists of the others. It is nil unless both kinds are there, and one
	// of the others can take a message.
	barred   int
	entitled *share
	// turn is the index at which the choice of the next member begins.
	turn uint64
	// behind is how many connected members have no room for more, as the leader has said last.
	behind uint32
	// sent is what was last sent to the directory.
	sent memberCount
	// changed: it is in filterTable.changedShares.
	changed bool
	// takers remembers which member got a message while this node leads the shard; nil before
	// the first. It is not part of the state.
	takers *topic.Takers
}

// memberCount says which members of a Shared Subscription this shard has.
type memberCount struct {
	qos               uint8
	members, attached int
	behind            uint32
	atMostOnce        uint32
	seats             topic.Seats
}

func (sh *share) count() memberCount {
	of := sh.preferred()
	attached := len(of.attached) - of.detached
	behind := min(sh.behind, uint32(attached))
	if sh.barred > 0 && sh.entitled == nil { // see directory.CandidateOf
		behind += uint32(attached) + 1
	}
	return memberCount{of.qos(), len(sh.subs), attached, behind, of.atMostOnce(attached), of.seats(attached)}
}

// atMostOnce counts the connected members with QoS 0.
func (sh *share) atMostOnce(attached int) (count uint32) {
	switch len(sh.storing) {
	case len(sh.subs):
		return 0
	case 0:
		return uint32(attached)
	}
	for _, sub := range sh.attached {
		if sub.options.qos() == 0 && sub.session.isSeated() {
			count++
		}
	}
	return count
}

// seats names the connected members, or those that store messages if none is connected.
func (sh *share) seats(attached int) topic.Seats {
	var seats []byte
	switch {
	case attached == 0 && len(sh.storing) <= topic.MaxSeats:
		for _, sub := range sh.storing {
			seats = topic.AppendSeat(seats, sub.session.client, "")
		}
	case attached > 0 && len(sh.attached) <= topic.MaxSeats:
		for _, sub := range sh.attached {
			if s := sub.session; s.isSeated() {
				seats = topic.AppendSeat(seats, s.client, s.owner.node)
			}
		}
	}
	return topic.Seats(seats)
}

// removeDetached removes from attached, in one pass, the members that a sweep has detached.
func (sh *share) removeDetached() {
	if sh.detached > 0 {
		sh.detached = 0
		sh.attached = slices.DeleteFunc(sh.attached, func(sub *subscription) bool { return !sub.session.isSeated() })
	}
}

// Row implements statefile.Object.
func (sh *share) Row(statefile.Encoder) []byte {
	return statefile.Encode(&shoalpb.FilterRow{Route: sh.route, Filter: statefile.NameInside(sh.name), Turn: sh.turn, Behind: sh.behind})
}

// sendChangedShares sends the routes of the Shared Subscriptions whose connected members have changed
// in this entry.
func (m *machine) sendChangedShares() {
	for i, sh := range m.filters.changedShares {
		m.filters.changedShares[i] = nil
		sh.changed = false
		if m.filters.shares[sh.name] == sh {
			m.sendShareRoute(sh)
		}
	}
	m.filters.changedShares = m.filters.changedShares[:0]
}

// sendShareRoute sends the present member counts to the directory if they have changed. It removes a
// Shared Subscription without members.
func (m *machine) sendShareRoute(sh *share) {
	sh.findEntitled()
	now := sh.count()
	if !m.rules.Seats { // routes have no seats, so new seats are no reason to send one
		sh.sent.seats = now.seats
	}
	if !m.rules.SafeMoves {
		sh.sent.atMostOnce = now.atMostOnce
	}
	if now == sh.sent {
		return
	}
	m.file.Touch(sh)
	sh.sent = now
	sh.route = m.pushRoute(m.routeOf(sh))
	if now.members == 0 {
		m.file.Forget(sh)
		delete(m.filters.shares, sh.name)
	}
}

// routeOf returns the route for sh.sent.
func (m *machine) routeOf(sh *share) *shoalpb.RouteChange {
	n := sh.sent
	change := &shoalpb.RouteChange{Filter: sh.name, Present: n.members > 0, Qos: uint32(n.qos), Members: uint32(n.members), Attached: uint32(n.attached)}
	if m.rules.Seats {
		change.Behind, change.Seats = n.behind, []byte(n.seats)
	}
	if m.rules.SafeMoves {
		change.AtMostOnce = n.atMostOnce
	}
	return change
}

// ShareRoute returns the route of a Shared Subscription, which the directory has a little later. It is nil if this shard has no
// members.
func (m *machine) ShareRoute(share string) *shoalpb.RouteChange {
	if sh := m.filters.shares[share]; sh != nil {
		return m.routeOf(sh)
	}
	return nil
}

// applyBehind records how many members are behind, and tells the directory.
func (m *machine) applyBehind(c *shoalpb.Behind) {
	if sh := m.filters.shares[c.Share]; sh != nil {
		m.file.Touch(sh)
		sh.behind = c.Members
		m.sendShareRoute(sh)
	}
}

// Behind visits the Shared Subscriptions whose latest Behind had members.
func (m *machine) Behind(yield func(share string, members uint32) bool) {
	for name, sh := range m.filters.shares {
		if sh.behind > 0 && !yield(name, sh.behind) {
			return
		}
	}
}

// ShareMembers returns the members of a Shared Subscription, at most limit of them. Connected
// members come before the others. taker is the one that got the latest message of a topic, "" if
// that is unknown.
func (m *machine) ShareMembers(share, name string, limit int) (clients []string, taker string) {
	sh := m.filters.shares[share]
	if sh == nil {
		return nil, ""
	}
	if sh.takers != nil {
		taker = sh.takers.Last(name)
	}
	for _, sub := range sh.attached {
		if len(clients) < limit && sub.session.attached() {
			clients = append(clients, sub.session.client)
		}
	}
	for _, sub := range sh.subs {
		if len(clients) < limit && !sub.session.attached() {
			clients = append(clients, sub.session.client)
		}
	}
	return clients, taker
}
