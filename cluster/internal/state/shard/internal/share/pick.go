package share

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// pickScan is how many members are compared for one message, beginning with the next in turn. That takes about a microsecond.
// Apply uses it, so a build may change it only from a new log format on.
const pickScan = 64

// Load says how a member would take one message.
type Load struct {
	// IsAttached: it has a living connection. IsFull: its queue has no room for the message.
	IsAttached, IsFull bool
	// Ahead is how many entries the message would have to wait for.
	Ahead int
}

// choice is a member, with its place in the list from which it was chosen. member is nil for nobody.
type choice[H any] struct {
	member *member[H]
	place  int
	load   Load
}

// Choose returns the member that would get a message that was published with qos. ok is false if none can take it.
func (t *Table[H]) Choose(p *shoalpb.Pick, qos uint8, loadOf func(H) Load) (handle H, ok bool) {
	if c := t.choose(t.groups[p.Share], p, qos, loadOf); c.member != nil {
		return c.member.handle, true
	}
	return handle, false
}

// TakeTurn is Choose for a message that the member gets. The next turn then begins after it, unless the pick has named it.
func (t *Table[H]) TakeTurn(p *shoalpb.Pick, qos uint8, loadOf func(H) Load) (handle H, ok bool) {
	g := t.groups[p.Share]
	c := t.choose(g, p, qos, loadOf)
	if c.member == nil {
		return handle, false
	}
	if p.Hint == 0 {
		t.file.Touch(g)
		g.turn = uint64(c.place) + 1
	}
	return c.member.handle, true
}

func (t *Table[H]) choose(g *group[H], p *shoalpb.Pick, qos uint8, loadOf func(H) Load) (c choice[H]) {
	if g == nil {
		return c
	}
	x := picker[H]{rules: t.rules, pick: p, qos: qos, turn: g.turn, isAnyBehind: g.behind > 0, loadOf: loadOf}
	if g.entitled != nil {
		if c = x.chooseOf(g.entitled); c.member != nil {
			return c
		}
	}
	return x.chooseOf(&g.members)
}

// picker has what the choice for one message depends on.
type picker[H any] struct {
	rules       *format.Rules
	pick        *shoalpb.Pick
	qos         uint8
	turn        uint64
	isAnyBehind bool
	loadOf      func(H) Load
}

// chooseOf prefers connected members, unless their queues are full.
func (x *picker[H]) chooseOf(l *members[H]) choice[H] {
	c := x.chooseAmong(l.connected, true)
	if x.qos == 0 || c.member != nil && (!x.rules.AvoidsFullMembers || x.isPinned() || !c.load.IsFull) {
		return c
	}
	among := l.storing
	if !x.rules.OnlyStoringMembers {
		among = l.all
	}
	if other := x.chooseAmong(among, false); c.member == nil || other.member != nil && !other.load.IsFull {
		return other
	}
	return c
}

// isPinned reports whether a message must go to the member that its hint names, even if that queue is full. One that was
// passed on is not pinned, because it is out of order anyway.
func (x *picker[H]) isPinned() bool { return x.pick.Hint != 0 && !x.pick.Loose && !x.pick.Only }

// try returns the member at a place, unless it cannot take the message. With QoS 0 a member takes nothing to store.
func (x *picker[H]) try(among []*member[H], place int, mustBeAttached bool) (c choice[H]) {
	m := among[place]
	if m.qos == 0 && (x.pick.Stored || !mustBeAttached) || slices.Contains(x.pick.Passed, m.client) {
		return c
	}
	if load := x.loadOf(m.handle); load.IsAttached || !mustBeAttached {
		return choice[H]{m, place, load}
	}
	return c
}

// chooseAmong returns the member that the pick names, or else the best one. Among equals that is the next in turn.
func (x *picker[H]) chooseAmong(among []*member[H], mustBeAttached bool) (best choice[H]) {
	start := x.turn
	if x.pick.Loose {
		start = x.pick.Hint
	} else if c := x.named(among, mustBeAttached); c.member != nil && (!x.pick.Keyed || x.isPinned() || !c.load.IsFull) {
		return c
	}
	for i := range min(len(among), pickScan) {
		c := x.try(among, int((start+uint64(i))%uint64(len(among))), mustBeAttached)
		if c.member != nil && (best.member == nil || x.isBetter(c, best)) {
			best = c
		}
	}
	return best
}

// isBetter prefers members with room in their queues, then those with the fewest waiting messages, then those on the pick's
// node. While no member is behind, the node counts before the messages.
func (x *picker[H]) isBetter(c, than choice[H]) bool {
	if c.load.IsFull != than.load.IsFull {
		return than.load.IsFull
	}
	if x.pick.Near != 0 && (c.load.Ahead == than.load.Ahead || !x.isAnyBehind && x.rules.NearComesFirst) {
		if isNear := x.isNear(c); isNear != x.isNear(than) {
			return isNear
		}
	}
	return c.load.Ahead < than.load.Ahead
}

func (x *picker[H]) isNear(c choice[H]) bool {
	return c.load.IsAttached && topic.Key(c.member.node) == x.pick.Near
}

// named returns the member that the hint of the pick names, if it has one.
func (x *picker[H]) named(among []*member[H], mustBeAttached bool) (best choice[H]) {
	p := x.pick
	if p.Hint == 0 || len(among) == 0 {
		return best
	}
	if !p.Keyed || len(among) > topic.MaxSeats {
		return x.try(among, int(p.Hint%uint64(len(among))), mustBeAttached)
	}
	var highest uint64
	for place, m := range among {
		if a := topic.Affinity(p.Hint, topic.Key(m.client)); best.member == nil || a > highest {
			if c := x.try(among, place, mustBeAttached); c.member != nil {
				best, highest = c, a
			}
		}
	}
	return best
}

// NoteTaker remembers which member has got the latest message of a topic. It keeps client until the member leaves.
func (t *Table[H]) NoteTaker(name, topicName string, client *string) {
	g := t.groups[name]
	if g.takers == nil {
		g.takers = &topic.Takers{}
	}
	g.takers.Note(topicName, client)
}

// Taker returns that member, "" if it is unknown.
func (t *Table[H]) Taker(name, topicName string) string {
	if g := t.groups[name]; g != nil && g.takers != nil {
		return g.takers.Last(topicName)
	}
	return ""
}
