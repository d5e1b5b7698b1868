package subscriptions

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/shoalmq/shoal/broker/topic"
)

// share is a Shared Subscription with its members.
type share[S any] struct {
	subscribers[S]
	turn   atomic.Uint64 // where the next choice of a member begins
	takers topic.Takers  // remembers the latest choices
}

// addMember adds sub to the members of a Shared Subscription, sorted by Client Identifier: nodes
// that choose a member by a hash need a stable order. mu is held.
func (x *Index[S]) addMember(filter string, sub *subscription[S]) {
	group := x.shares[filter]
	if group == nil {
		group = &share[S]{}
		group.filter = filter
		x.shares[filter] = group
	}
	i, _ := slices.BinarySearchFunc(group.list, sub.session.ClientID(), func(m *subscription[S], client string) int {
		return strings.Compare(m.session.ClientID(), client)
	})
	sub.group = &group.subscribers
	group.list = slices.Insert(group.list, i, sub)
}

// removeMember removes sub from the members of its Shared Subscription. mu is held.
func (x *Index[S]) removeMember(sub *subscription[S]) {
	group := x.shares[sub.group.filter]
	group.takers.Forget(sub.session.ClientID())
	group.list = slices.DeleteFunc(group.list, func(m *subscription[S]) bool { return m == sub })
	if len(group.list) == 0 {
		delete(x.shares, group.filter)
	}
}

// AllMembers returns the members of each Shared Subscription.
func (x *Index[S]) AllMembers() map[string][]S {
	x.mu.RLock()
	defer x.mu.RUnlock()
	all := make(map[string][]S, len(x.shares))
	for filter, group := range x.shares {
		members := make([]S, len(group.list))
		for i, sub := range group.list {
			members[i] = sub.session
		}
		all[filter] = members
	}
	return all
}

// Member is one member of a Shared Subscription. It is a copy that does not follow later
// changes.
type Member[S any] struct {
	To S
	Grant
	// Takers remembers which member got a message. All members have the same.
	Takers *topic.Takers
}

// Members returns up to maxMembersPerCall members of a Shared Subscription. If hint is 0, the
// list begins with the member whose turn it is; otherwise hint says where it begins. To
// get further members, call it again with from as the hint, and with skip as the number
// of members that were returned before.
func (x *Index[S]) Members(share string, hint uint64, skip int) (list []Member[S], from uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	group := x.shares[share]
	if group == nil {
		return nil, hint
	}
	n := len(group.list)
	if hint == 0 {
		hint = group.turn.Add(1)
	}
	for i := skip; i < min(n, skip+maxMembersPerCall); i++ {
		list = append(list, group.member(group.list[(hint+uint64(i))%uint64(n)]))
	}
	return list, hint
}

// ByAffinity returns the members of a Shared Subscription like Members, but in the order of their topic.Affinity to hash, the
// highest first. If they are more than topic.MaxSeats, hash is only a hint.
func (x *Index[S]) ByAffinity(share string, hash uint64, skip int) []Member[S] {
	x.mu.RLock()
	group := x.shares[share]
	if group == nil || len(group.list) > topic.MaxSeats {
		x.mu.RUnlock()
		list, _ := x.Members(share, hash, skip)
		return list
	}
	defer x.mu.RUnlock()
	if skip >= len(group.list) {
		return nil
	}
	affinity := func(sub *subscription[S]) uint64 { return topic.Affinity(hash, topic.Key(sub.session.ClientID())) }
	if skip > 0 { // the first one has refused the message
		rest := slices.Clone(group.list)
		slices.SortFunc(rest, func(a, b *subscription[S]) int { return cmp.Compare(affinity(b), affinity(a)) })
		list := make([]Member[S], 0, len(rest)-skip)
		for _, sub := range rest[skip:] {
			list = append(list, group.member(sub))
		}
		return list
	}
	best, highest := group.list[0], uint64(0)
	for _, sub := range group.list {
		if a := affinity(sub); a > highest {
			best, highest = sub, a
		}
	}
	return []Member[S]{group.member(best)}
}

func (group *share[S]) member(sub *subscription[S]) Member[S] {
	m := Member[S]{To: sub.session, Takers: &group.takers}
	m.Grant.add(&sub.Subscription)
	return m
}

// Clients returns the members of a Shared Subscription, nil if there are more than most.
func (x *Index[S]) Clients(share string, most int) (clients []string) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if group := x.shares[share]; group != nil && len(group.list) <= most {
		for _, sub := range group.list {
			clients = append(clients, sub.session.ClientID())
		}
	}
	return clients
}

// SharesOf returns the Shared Subscriptions of a session that have QoS 1 or 2, in no order.
func (x *Index[S]) SharesOf(s S) (shares []string) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, sub := range s.Subscriptions().slots {
		if sub != nil && sub.QoS > 0 && IsShared(sub.group.filter) {
			shares = append(shares, sub.group.filter)
		}
	}
	return shares
}
