package shard

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/shard/statefile"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// share is a Shared Subscription (MQTT 5 §4.8.2). It is separate from the filters that are
// matched here, because the publisher's node chooses which shard gets a message.
type share struct {
	*filter
	// attached are the connected members. Both attached and filter.subs are ascending by
	// client, so that all replicas choose the same member. left is how many elements of
	// attached are not connected any more, while a fence is being swept: see clear.
	attached []*subscription
	left     int
	// storing are the members whose sessions store messages while they are away: those with QoS 1 or 2.
	// They are also ascending by client.
	storing []*subscription
	// turn is the index at which the choice of the next member begins.
	turn uint64
	// behind is how many connected members have no room for more, as the leader has said last.
	behind uint32
	// told is what the directory was last told.
	told memberCount
	// moved: it is in shares.moved.
	moved bool
	// takers remembers which member got a message while this node leads the shard; nil before
	// the first. It is not part of the state.
	takers *topic.Takers
}

// memberCount says which members of a Shared Subscription this shard has.
type memberCount struct {
	qos               uint8
	members, attached int
	behind            uint32
	seats             topic.Seats
}

func (sh *share) count() memberCount {
	attached := len(sh.attached) - sh.left
	return memberCount{sh.qos(), len(sh.subs), attached, min(sh.behind, uint32(attached)), sh.seats(attached)}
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
			if s := sub.session; s.owner != nil {
				seats = topic.AppendSeat(seats, s.client, s.owner.node)
			}
		}
	}
	return topic.Seats(seats)
}

// clear removes the members from attached that a sweep has detached, all at once.
func (sh *share) clear() {
	if sh.left > 0 {
		sh.left = 0
		sh.attached = slices.DeleteFunc(sh.attached, func(sub *subscription) bool { return sub.session.owner == nil })
	}
}

// Row implements statefile.Object.
func (sh *share) Row(statefile.Encoder) []byte {
	return statefile.Encode(&shoalpb.FilterRow{Route: sh.route, Filter: statefile.NameInside(sh.name), Turn: sh.turn, Behind: sh.behind})
}

// shares owns the Shared Subscriptions: their members, which of them are connected, and
// whose turn it is. It tells the directory of changes once per entry, because one entry may
// change many members.
type shares struct {
	*core
	queues *queues
	byName map[string]*share
	// moved are those whose members have changed in this entry.
	moved []*share
	// sweeps: a fence is being swept. Detached members are removed from the lists at the
	// end of it.
	sweeps bool
}

func newShares(c *core, q *queues) *shares {
	return &shares{core: c, queues: q, byName: map[string]*share{}}
}

// add adds a Shared Subscription without members.
func (ss *shares) add(f *filter) { ss.byName[f.name] = &share{filter: f} }

// enter and leave update the lists of members when a session subscribes or unsubscribes.
func (ss *shares) enter(sub *subscription) {
	sh := ss.byName[sub.filter.name]
	if sh == nil {
		return
	}
	if sub.session.owner != nil {
		sh.attached = enter(sh.attached, sub)
	}
	if sub.options.qos() > 0 {
		sh.storing = enter(sh.storing, sub)
	}
}

// regrade must be called before a member gets other options.
func (ss *shares) regrade(sub *subscription, options options) {
	sh := ss.byName[sub.filter.name]
	switch stores := options.qos() > 0; {
	case sh == nil, stores == (sub.options.qos() > 0):
	case stores:
		sh.storing = enter(sh.storing, sub)
	default:
		sh.storing = leave(sh.storing, sub)
	}
}

func (ss *shares) leave(sub *subscription) {
	sh := ss.byName[sub.filter.name]
	if sh == nil {
		return
	}
	if sh.takers != nil {
		sh.takers.Forget(sub.session.client)
	}
	if sub.options.qos() > 0 {
		sh.storing = leave(sh.storing, sub)
	}
	if !ss.sweeps {
		sh.attached = leave(sh.attached, sub)
	}
}

// enter adds a member to a list that is ascending by client, and leave removes it.
func enter(list []*subscription, sub *subscription) []*subscription {
	i, _ := findMember(list, sub.session.client)
	return slices.Insert(list, i, sub)
}

func leave(list []*subscription, sub *subscription) []*subscription {
	if i, ok := findMember(list, sub.session.client); ok {
		return slices.Delete(list, i, i+1)
	}
	return list
}

func findMember(list []*subscription, client string) (int, bool) {
	return slices.BinarySearchFunc(list, client, func(sub *subscription, c string) int {
		return strings.Compare(sub.session.client, c)
	})
}

// attend updates the connected members when a session was attached or detached.
func (ss *shares) attend(s *session) {
	for _, sub := range s.subs.shared() {
		sh := ss.byName[sub.filter.name]
		switch {
		case s.owner != nil:
			sh.attached = enter(sh.attached, sub)
		case ss.sweeps:
			sh.left++
		default:
			sh.attached = leave(sh.attached, sub)
		}
		if !sh.moved {
			sh.moved = true
			ss.moved = append(ss.moved, sh)
		}
	}
}

// beginSweep must be called before many sessions are detached at once, and endSweep after
// it.
func (ss *shares) beginSweep() { ss.sweeps = true }

func (ss *shares) endSweep() {
	ss.sweeps = false
	for _, sh := range ss.moved {
		sh.clear()
	}
}

// tellMoved tells the directory of the Shared Subscriptions whose members have changed.
func (ss *shares) tellMoved() {
	for i, sh := range ss.moved {
		ss.moved[i] = nil
		sh.moved = false
		if ss.byName[sh.name] == sh {
			ss.tell(sh)
		}
	}
	ss.moved = ss.moved[:0]
}

// tell sends the present member counts to the directory if they have changed. It removes a
// Shared Subscription without members.
func (ss *shares) tell(sh *share) {
	now := sh.count()
	if ss.format < stream.FormatFlow { // no route has seats; told follows them, as it does in a restored replica
		sh.told.seats = now.seats
	}
	if now == sh.told {
		return
	}
	ss.file.Touch(sh)
	sh.told = now
	change := &shoalpb.RouteChange{
		Filter: sh.name, Present: now.members > 0, Qos: uint32(now.qos),
		Members: uint32(now.members), Attached: uint32(now.attached),
	}
	if ss.format >= stream.FormatFlow {
		change.Behind, change.Seats = now.behind, []byte(now.seats)
	}
	sh.route = ss.pushRoute(change)
	if now.members == 0 {
		ss.file.Forget(sh)
		delete(ss.byName, sh.name)
	}
}

// setBehind records how many members are behind, and tells the directory.
func (ss *shares) setBehind(c *shoalpb.Behind) {
	if sh := ss.byName[c.Share]; sh != nil {
		ss.file.Touch(sh)
		sh.behind = c.Members
		ss.tell(sh)
	}
}

// Behind visits the Shared Subscriptions whose latest Behind had members.
func (ss *shares) Behind(yield func(share string, members uint32) bool) {
	for name, sh := range ss.byName {
		if sh.behind > 0 && !yield(name, sh.behind) {
			return
		}
	}
}

// took remembers for operators which member got a message.
func (ss *shares) took(share, name string, sub *subscription) {
	if sh := ss.byName[share]; sh != nil {
		if sh.takers == nil {
			sh.takers = &topic.Takers{}
		}
		sh.takers.Note(name, &sub.session.client)
	}
}

// ShareMembers returns the members of a Shared Subscription, at most limit of them. Connected
// members come before the others. taker is the one that got the latest message of a topic, "" if
// that is unknown.
func (ss *shares) ShareMembers(share, name string, limit int) (clients []string, taker string) {
	sh := ss.byName[share]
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
