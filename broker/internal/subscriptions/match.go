package subscriptions

import (
	"slices"
	"unsafe"

	"github.com/shoalmq/shoal/broker/topic"
)

// Target is a session with matching subscriptions. It gets one copy of a message, unless it has
// Copies. Targets are read without a lock and never changed.
type Target[S any] struct {
	To S
	Grant
	// own applies instead of Grant to messages that the client itself has published, if one of the
	// subscriptions has No Local; nil means that nothing matches.
	own *Grant
	// Copies is nil unless several subscriptions match, and some have an identifier.
	Copies *Copies[S]
}

// Grant is the combined result of overlapping subscriptions.
type Grant struct {
	QoS     uint8
	Retain  bool // Retain As Published
	noLocal bool // one of the subscriptions has No Local
	// Subscriptions is their number.
	Subscriptions uint32
	IDs           []uint32
}

// Match returns the targets of a message, and the clock at the time of the match. The slice
// is shared and read only.
func (x *Index[S]) Match(name string) (targets []Target[S], clock uint64) {
	x.mu.RLock()
	clock = x.clock
	targets, known := x.cache.Get(name)
	bytes := 0
	if !known {
		targets, bytes = x.find(name)
	}
	now := x.cache.Now()
	x.mu.RUnlock()
	if !known && x.cache.Fits(bytes) {
		x.mu.Lock()
		x.cache.Put(name, targets, bytes, now)
		x.mu.Unlock()
	}
	return targets, clock
}

// find matches a Topic Name without the cache. bytes is the memory of the targets, unless they
// belong to a filter.
func (x *Index[S]) find(name string) (targets []Target[S], bytes int) {
	var few [16]*subscribers[S]
	filters := few[:0]
	x.trie.Match(name, func(group *subscribers[S]) bool {
		filters = append(filters, group)
		return true
	})
	switch len(filters) {
	case 0:
		return nil, 0
	case 1:
		return filters[0].all(), 0
	}
	targets = merge(filters, !x.SingleCopy)
	return targets, targetsBytes(targets)
}

// all returns a target for each subscription, in the order of list.
func (group *subscribers[S]) all() []Target[S] {
	if targets := group.targets.Load(); targets != nil {
		return *targets
	}
	targets := make([]Target[S], len(group.list))
	for i, sub := range group.list {
		targets[i].To = sub.session
		targets[i].add(&sub.Subscription, false)
		targets[i].IDs = slices.Clip(targets[i].IDs) // merge must append to a copy
	}
	group.targets.Store(&targets)
	return targets
}

// merge combines all subscriptions of a session into one target. With separate, it also sets Copies.
func merge[S Subscriber[S]](filters []*subscribers[S], separate bool) []Target[S] {
	largest, n := filters[0], 0
	for _, group := range filters {
		n += len(group.list)
		if len(group.list) > len(largest.list) {
			largest = group
		}
	}
	m := merged[S]{largest: largest}
	if n > maxLinearTargets { // there may be far fewer targets than subscriptions
		n = len(largest.list) + maxLinearTargets
		m.index = make(map[S]int)
	}
	m.targets = append(make([]Target[S], 0, n), largest.all()...)
	identified := false // some session has overlapping subscriptions, and an identifier
	for _, group := range filters {
		if group == largest {
			continue
		}
		for i, t := range group.all() {
			if at, known := m.indexOf(t.To); known {
				target := &m.targets[at]
				target.add(&group.list[i].Subscription, true)
				if n := len(target.IDs); separate && n > topic.MaxCopies {
					target.Copies = nil
				} else if separate && n > 0 && target.Copies == nil {
					target.Copies, identified = new(Copies[S]), true
				}
			} else {
				m.append(t)
			}
		}
	}
	if identified {
		m.fillCopies(filters)
	}
	return m.targets
}

// fillCopies adds each subscription to the Copies of its target, if that has some.
func (m *merged[S]) fillCopies(filters []*subscribers[S]) {
	for _, group := range filters {
		for i, sub := range group.list {
			if group != m.largest {
				i, _ = m.indexOf(sub.session)
			}
			if copies := m.targets[i].Copies; copies != nil {
				copies.add(sub)
			}
		}
	}
}

// merged holds the targets of several filters. Those of the filter with the most
// subscriptions come first.
type merged[S Subscriber[S]] struct {
	largest *subscribers[S]
	targets []Target[S]
	// index maps the other sessions to their targets; nil if there are few.
	index map[S]int
}

// indexOf returns the index of a session's target.
func (m *merged[S]) indexOf(s S) (i int, known bool) {
	if m.index == nil {
		for i := range m.targets {
			if m.targets[i].To == s {
				return i, true
			}
		}
		return 0, false
	}
	if sub := s.Subscriptions().find(m.largest.filter); sub != nil {
		return int(sub.index), true
	}
	i, known = m.index[s]
	return i, known
}

func (m *merged[S]) append(t Target[S]) {
	if m.index != nil {
		m.index[t.To] = len(m.targets)
	}
	m.targets = append(m.targets, t)
}

// targetsBytes returns the memory of the merged targets of several filters.
func targetsBytes[S any](targets []Target[S]) int {
	n := cap(targets) * int(unsafe.Sizeof(Target[S]{}))
	for i := range targets {
		n += targets[i].extraBytes()
	}
	return n
}

// extraBytes returns the memory that t points to.
func (t *Target[S]) extraBytes() int {
	n := 4 * cap(t.IDs)
	if t.own != nil {
		n += int(unsafe.Sizeof(Grant{})) + 4*cap(t.own.IDs)
	}
	if t.Copies != nil {
		n += int(unsafe.Sizeof(*t.Copies)) + cap(*t.Copies)*int(unsafe.Sizeof(Copy[S]{}))
		for i := range *t.Copies {
			n += (*t.Copies)[i].extraBytes()
		}
	}
	return n
}

// add adds a subscription to its session's target, which gets the highest QoS and all
// identifiers. own combines only the subscriptions without No Local. It exists as soon as one
// subscription has No Local.
func (t *Target[S]) add(sub *Subscription, others bool) {
	if sub.NoLocal && !t.noLocal {
		t.noLocal = true
		if others {
			own := t.Grant
			own.IDs = slices.Clone(own.IDs)
			t.own = &own
		}
	}
	t.Grant.add(sub)
	if !t.noLocal || sub.NoLocal {
		return
	}
	if t.own == nil {
		t.own = &Grant{}
	}
	t.own.add(sub)
}

// GrantOf returns the Grant for messages of this publisher, nil if no subscription matches
// them ([MQTT-3.8.3-3]).
func GrantOf[S Subscriber[S]](t *Target[S], publisher string) *Grant {
	if t.noLocal && publisher == t.To.ClientID() {
		return t.own
	}
	return &t.Grant
}

func (g *Grant) add(sub *Subscription) {
	g.Subscriptions++
	g.QoS = max(g.QoS, sub.QoS)
	g.Retain = g.Retain || sub.Retain
	if sub.ID != 0 {
		g.IDs = append(g.IDs, sub.ID)
	}
}
