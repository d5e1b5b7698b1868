package share

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// summary says which members of a group this shard has.
type summary struct {
	qos                uint8
	members, connected int
	behind, atMostOnce uint32
	seats              topic.Seats
}

func (g *group[H]) summary() summary {
	of := g.preferred()
	connected := len(of.connected) - of.gone
	behind := min(g.behind, uint32(connected))
	if g.barred > 0 && g.entitled == nil { // see directory.CandidateOf
		behind += uint32(connected) + 1
	}
	qos := uint8(min(len(of.storing), 1) + min(of.qos2, 1))
	return summary{qos, len(g.members.all), connected, behind, of.atMostOnce(connected), of.seats(connected)}
}

// atMostOnce counts the connected members with QoS 0.
func (l *members[H]) atMostOnce(connected int) (count uint32) {
	switch len(l.storing) {
	case len(l.all):
		return 0
	case 0:
		return uint32(connected)
	}
	for _, x := range l.connected {
		if x.qos == 0 && x.node != "" {
			count++
		}
	}
	return count
}

// seats names the connected members, or those that store messages if none is connected.
func (l *members[H]) seats(connected int) topic.Seats {
	var seats []byte
	switch {
	case connected == 0 && len(l.storing) <= topic.MaxSeats:
		for _, x := range l.storing {
			seats = topic.AppendSeat(seats, x.client, "")
		}
	case connected > 0 && len(l.connected) <= topic.MaxSeats:
		for _, x := range l.connected {
			if x.node != "" {
				seats = topic.AppendSeat(seats, x.client, x.node)
			}
		}
	}
	return topic.Seats(seats)
}

// Announce returns the route of a group if the directory has to be told, and otherwise nil. NoteRoute must follow. It removes a
// group without members.
func (t *Table[H]) Announce(name string) *shoalpb.RouteChange {
	g := t.groups[name]
	g.findEntitled()
	now := g.summary()
	if !t.rules.Seats { // routes have no seats, so new seats are no reason to send one
		g.announced.seats = now.seats
	}
	if !t.rules.SafeMoves {
		g.announced.atMostOnce = now.atMostOnce
	}
	if now == g.announced {
		return nil
	}
	t.file.Touch(g)
	if g.announced = now; now.members == 0 {
		t.file.Forget(g)
		delete(t.groups, name)
	}
	return t.routeOf(g)
}

// NoteRoute records the number of the outbox entry with the result of Announce.
func (t *Table[H]) NoteRoute(name string, number uint64) {
	if g := t.groups[name]; g != nil {
		g.route = number
	}
}

// RouteNumber returns that number.
func (t *Table[H]) RouteNumber(name string) uint64 { return t.groups[name].route }

func (t *Table[H]) routeOf(g *group[H]) *shoalpb.RouteChange {
	n := g.announced
	change := &shoalpb.RouteChange{Filter: g.name, Present: n.members > 0, Qos: uint32(n.qos), Members: uint32(n.members), Attached: uint32(n.connected)}
	if t.rules.Seats {
		change.Behind, change.Seats = n.behind, []byte(n.seats)
	}
	if t.rules.SafeMoves {
		change.AtMostOnce = n.atMostOnce
	}
	return change
}

// TakeChanged returns the groups to Announce at the end of a log entry, in an order that all replicas share.
func (t *Table[H]) TakeChanged() (names []string) {
	if len(t.reseated)+len(t.rebarred) == 0 {
		return nil
	}
	slices.SortFunc(t.rebarred, func(a, b *group[H]) int { return strings.Compare(a.name, b.name) }) // they came in any order
	for _, g := range slices.Concat(t.reseated, slices.Compact(t.rebarred)) {
		if g.isReseated = false; t.groups[g.name] == g {
			names = append(names, g.name)
		}
	}
	t.reseated, t.rebarred = nil, nil
	return names
}

// ForgetAnnounced assumes that the directory knows nothing. It returns all groups to Announce, ascending.
func (t *Table[H]) ForgetAnnounced() []string {
	for _, g := range t.groups {
		g.announced = summary{}
	}
	return slices.Sorted(maps.Keys(t.groups))
}

// SetBehind records how many members have no room. If the group exists, Announce must follow.
func (t *Table[H]) SetBehind(name string, members uint32) (exists bool) {
	g := t.groups[name]
	if g != nil {
		t.file.Touch(g)
		g.behind = members
	}
	return g != nil
}

// View reads a Table. Its methods may run at the same time as each other.
type View[H any] struct{ t *Table[H] }

// View returns the read-only side of the Table.
func (t *Table[H]) View() View[H] { return View[H]{t} }

// Route returns the route of a group, which the directory has a little later. It is nil if this shard has no members.
func (v View[H]) Route(name string) *shoalpb.RouteChange {
	if g := v.t.groups[name]; g != nil {
		return v.t.routeOf(g)
	}
	return nil
}

// Behind visits the groups that have members without room.
func (v View[H]) Behind(yield func(name string, members uint32) bool) {
	for name, g := range v.t.groups {
		if g.behind > 0 && !yield(name, g.behind) {
			return
		}
	}
}

// HasBarred reports whether any member is barred.
func (v View[H]) HasBarred() bool { return v.t.barred > 0 }
