package shard

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
)

// filterTable has the Topic Filters with durable subscribers, and the members of Shared
// Subscriptions.
type filterTable struct {
	plain  topic.Trie[*filter] // all filters except Shared Subscriptions
	shares map[string]*share   // by their full name, "$share/..."
	// changedShares are the Shared Subscriptions whose connected members have changed in this
	// entry. One entry may change many members, so their routes are sent once, at its end.
	changedShares []*share
	// barred has the sessions that are barred from a Shared Subscription. changedBars is changedShares for that.
	barred      map[*session]struct{}
	changedBars []*share
	// sweeping is set while a fence is swept. Detached members then stay in share.attached until
	// endSweep.
	sweeping bool
}

// len counts the filters, including Shared Subscriptions.
func (t *filterTable) len() int { return t.plain.Len() + len(t.shares) }

// find returns the record of a filter, nil if there is none.
func (t *filterTable) find(name string) *filter {
	if isShared(name) {
		if sh := t.shares[name]; sh != nil {
			return sh.filter
		}
		return nil
	}
	f, _ := t.plain.Lookup(name)
	return f
}

// findOrAdd returns the record of a filter; it makes one without subscribers if there is none.
func (t *filterTable) findOrAdd(name string) *filter {
	if f := t.find(name); f != nil {
		return f
	}
	f := &filter{name: strings.Clone(name)}
	if isShared(name) {
		t.shares[f.name] = &share{filter: f}
	} else {
		t.plain.Set(f.name, f)
	}
	return f
}

// each visits all filters, in an order that depends only on their names.
func (t *filterTable) each(yield func(*filter) bool) {
	more := true
	t.plain.All(func(_ string, f *filter) bool {
		more = yield(f)
		return more
	})
	for _, name := range slices.Sorted(maps.Keys(t.shares)) {
		if more = more && yield(t.shares[name].filter); !more {
			return
		}
	}
}

// addMember adds a new subscription to the lists of its Shared Subscription, if it has one.
func (t *filterTable) addMember(sub *subscription) {
	sh := t.shares[sub.filter.name]
	if sh == nil {
		return
	}
	if sub.session.isSeated() {
		sh.attached = insertMember(sh.attached, sub)
	}
	if sub.options.qos() > 0 {
		sh.storing = insertMember(sh.storing, sub)
	}
}

// changeMember must be called before a member gets other options.
func (t *filterTable) changeMember(sub *subscription, options options) {
	sh := t.shares[sub.filter.name]
	switch stores := options.qos() > 0; {
	case sh == nil, stores == (sub.options.qos() > 0):
	case stores:
		sh.storing = insertMember(sh.storing, sub)
	default:
		sh.storing = deleteMember(sh.storing, sub)
	}
}

// removeMember reverses addMember.
func (t *filterTable) removeMember(sub *subscription) {
	sh := t.shares[sub.filter.name]
	if sh == nil {
		return
	}
	if sub.isBarred {
		sh.barred--
	}
	if sh.takers != nil {
		sh.takers.Forget(sub.session.client)
	}
	if sub.options.qos() > 0 {
		sh.storing = deleteMember(sh.storing, sub)
	}
	if !t.sweeping {
		sh.attached = deleteMember(sh.attached, sub)
	}
}

// updateAttached updates the connected members when a session was attached or detached.
func (t *filterTable) updateAttached(s *session) {
	for _, sub := range s.subs.shared() {
		sh := t.shares[sub.filter.name]
		switch {
		case s.isSeated():
			sh.attached = insertMember(sh.attached, sub)
		case t.sweeping:
			sh.detached++
		default:
			sh.attached = deleteMember(sh.attached, sub)
		}
		if !sh.changed {
			sh.changed = true
			t.changedShares = append(t.changedShares, sh)
		}
	}
}

// beginSweep must be called before many sessions are detached at once, and endSweep after
// it.
func (t *filterTable) beginSweep() { t.sweeping = true }

func (t *filterTable) endSweep() {
	t.sweeping = false
	for _, sh := range t.changedShares {
		sh.removeDetached()
	}
}

// noteTaker remembers which member got the latest message of a topic, for ShareMembers.
func (t *filterTable) noteTaker(share, name string, sub *subscription) {
	if sh := t.shares[share]; sh != nil {
		if sh.takers == nil {
			sh.takers = &topic.Takers{}
		}
		sh.takers.Note(name, &sub.session.client)
	}
}

// insertMember adds a member to a list that is sorted by Client Identifier.
func insertMember(list []*subscription, sub *subscription) []*subscription {
	i, _ := findMember(list, sub.session.client)
	return slices.Insert(list, i, sub)
}

func deleteMember(list []*subscription, sub *subscription) []*subscription {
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
