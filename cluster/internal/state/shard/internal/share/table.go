package share

import (
	"iter"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/format"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// member is one session's subscription.
type member[H any] struct {
	handle H
	client string
	// node has its connection. It is "" if it has none, or if its process is in its grace.
	node     string
	qos      uint8
	isBarred bool
}

// members are those of a group, or those of them that are not barred.
type members[H any] struct {
	all []*member[H]
	// connected are those with a node. During a sweep, it also has gone members that have lost theirs.
	connected []*member[H]
	gone      int
	// storing are those whose sessions store messages while they are away: those with QoS 1 or 2. qos2 counts the latter.
	storing []*member[H]
	qos2    int
}

// group is one Shared Subscription.
type group[H any] struct {
	statefile.Tracked
	name    string // "$share/..."
	members members[H]
	// barred counts the barred members. entitled has the others: see findEntitled.
	barred   int
	entitled *members[H]

	// turn is the index at which the choice of the next member begins.
	turn uint64
	// behind is how many connected members have no room for more, as the leader has said last.
	behind uint32
	// announced is what the directory was told last, by the outbox entry with the number route.
	announced summary
	route     uint64
	// isReseated: it is in Table.reseated.
	isReseated bool
	// takers remembers which member got a message while this node leads the shard; nil before the first. It is not replicated.
	takers *topic.Takers
}

// Key implements statefile.Object.
func (g *group[H]) Key() (bucket, name string, number uint64) {
	return statefile.BucketFilters, g.name, 0
}

// Row implements statefile.Object.
func (g *group[H]) Row(statefile.Encoder) []byte {
	return statefile.Encode(&shoalpb.FilterRow{Route: g.route, Filter: statefile.NameInside(g.name), Turn: g.turn, Behind: g.behind})
}

// Table has the Shared Subscriptions of a shard, by their whole filters. H is the handle of a member.
type Table[H any] struct {
	rules *format.Rules
	file  *statefile.File

	groups map[string]*group[H]
	// barred counts the barred members of all groups.
	barred int

	// Valid only while an entry is applied.

	// reseated and rebarred are the groups whose connected or barred members have changed. One entry may change many
	// members, so their routes are announced once, at its end.
	reseated, rebarred []*group[H]
	isSweeping         bool
}

// NewTable returns an empty Table.
func NewTable[H any](rules *format.Rules, file *statefile.File) *Table[H] {
	return &Table[H]{rules: rules, file: file, groups: map[string]*group[H]{}}
}

func (t *Table[H]) findOrAdd(name string) *group[H] {
	if t.groups[name] == nil {
		t.groups[name] = &group[H]{name: name}
	}
	return t.groups[name]
}

// find returns nil for what does not exist.
func (t *Table[H]) find(name, client string) (*group[H], *member[H]) {
	g := t.groups[name]
	if g == nil {
		return nil, nil
	}
	if i, has := indexOf(g.members.all, client); has {
		return g, g.members.all[i]
	}
	return g, nil
}

// Join adds a member, whose connection is on node, or "". Announce must follow, as for SetQoS and Leave.
func (t *Table[H]) Join(name string, handle H, client, node string, qos uint8) {
	t.findOrAdd(name).members.add(&member[H]{handle: handle, client: client, node: node, qos: qos})
}

// SetQoS changes the QoS that a member was granted.
func (t *Table[H]) SetQoS(name, client string, qos uint8) {
	g, x := t.find(name, client)
	g.members.removeStoring(x)
	x.qos = qos
	g.members.addStoring(x)
}

// Leave removes a member.
func (t *Table[H]) Leave(name, client string) {
	g, x := t.find(name, client)
	if x.isBarred {
		g.barred, t.barred = g.barred-1, t.barred-1
	}
	if g.takers != nil {
		g.takers.Forget(client)
	}
	g.members.all = without(g.members.all, x)
	if g.members.removeStoring(x); !t.isSweeping {
		g.members.connected = without(g.members.connected, x)
	}
}

// Seat records that a member has got a connection on node, or has lost it if node is "".
func (t *Table[H]) Seat(name, client, node string) {
	g, x := t.find(name, client)
	switch x.node = node; {
	case node != "":
		g.members.connected = with(g.members.connected, x)
	case t.isSweeping:
		g.members.gone++
	default:
		g.members.connected = without(g.members.connected, x)
	}
	if !g.isReseated {
		g.isReseated, t.reseated = true, append(t.reseated, g)
	}
}

// BeginSweep must be called before many members lose their connections at once. EndSweep then removes them in one pass.
func (t *Table[H]) BeginSweep() { t.isSweeping = true }

// EndSweep ends what BeginSweep has begun.
func (t *Table[H]) EndSweep() {
	t.isSweeping = false
	for _, g := range t.reseated {
		if l := &g.members; l.gone > 0 {
			l.gone, l.connected = 0, slices.DeleteFunc(l.connected, func(x *member[H]) bool { return x.node == "" })
		}
	}
}

// Members visits the members of a group.
func (t *Table[H]) Members(name string) iter.Seq[H] {
	return t.handles(name, func(g *group[H]) []*member[H] { return g.members.all })
}

// Connected visits the members that have a node.
func (t *Table[H]) Connected(name string) iter.Seq[H] {
	return t.handles(name, func(g *group[H]) []*member[H] { return g.members.connected })
}

// Storing visits the members whose queues get new messages of QoS 1 and 2.
func (t *Table[H]) Storing(name string) iter.Seq[H] {
	return t.handles(name, func(g *group[H]) []*member[H] { return g.preferred().storing })
}

func (t *Table[H]) handles(name string, list func(*group[H]) []*member[H]) iter.Seq[H] {
	return func(yield func(H) bool) {
		if g := t.groups[name]; g != nil {
			for _, x := range list(g) {
				if !yield(x.handle) {
					return
				}
			}
		}
	}
}

// Row returns the row of a group, which replaces that of its filter.
func (t *Table[H]) Row(name string) statefile.Object { return t.groups[name] }

// RestoreRow restores a group. Its members follow with Join, and then Restored.
func (t *Table[H]) RestoreRow(name string, row *shoalpb.FilterRow) {
	g := t.findOrAdd(name)
	g.route, g.turn, g.behind = row.Route, row.Turn, row.Behind
}

// Restored ends a restore. The directory has been told of the members before.
func (t *Table[H]) Restored() {
	for _, g := range t.groups {
		g.findEntitled()
		g.announced = g.summary()
	}
}

func (l *members[H]) add(x *member[H]) {
	if l.all = with(l.all, x); x.node != "" {
		l.connected = with(l.connected, x)
	}
	l.addStoring(x)
}

func (l *members[H]) addStoring(x *member[H]) {
	if x.qos > 0 {
		l.storing, l.qos2 = with(l.storing, x), l.qos2+int(x.qos/2)
	}
}

func (l *members[H]) removeStoring(x *member[H]) {
	if x.qos > 0 {
		l.storing, l.qos2 = without(l.storing, x), l.qos2-int(x.qos/2)
	}
}

func with[H any](list []*member[H], x *member[H]) []*member[H] {
	i, _ := indexOf(list, x.client)
	return slices.Insert(list, i, x)
}

func without[H any](list []*member[H], x *member[H]) []*member[H] {
	if i, has := indexOf(list, x.client); has {
		return slices.Delete(list, i, i+1)
	}
	return list
}

func indexOf[H any](list []*member[H], client string) (int, bool) {
	return slices.BinarySearchFunc(list, client, func(x *member[H], client string) int { return strings.Compare(x.client, client) })
}
