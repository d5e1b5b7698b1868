package shard

import (
	"maps"
	"slices"
	"strings"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// applySubscribe adds or replaces subscriptions: all of them, or none if a limit is exceeded.
func (m *machine) applySubscribe(s *session, c *shoalpb.Subscribe) *shoalpb.Answer {
	most := m.limitsOf(s).subscriptions
	if c.NoSpace && !m.isFormat1() {
		most = min(most, len(s.subs))
	}
	if s.subs.countWith(c.Subscriptions) > most || !m.longFiltersFit(s, c.Subscriptions) || !m.patternsFit(s, c.Subscriptions) || !m.mayHoldBytes(m.payerOf(s).User, m.newSubscriptionBytes(s, c.Subscriptions)) ||
		slices.ContainsFunc(c.Subscriptions, isInvalidSubscription) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	a := &shoalpb.SubscribeAnswer{Existed: make([]bool, len(c.Subscriptions))}
	if s.hasReplays() { // those that begin anew; replayFor would look for each of them
		anew := make(map[string]bool, len(c.Replay))
		for i, want := range c.Subscriptions[:min(len(c.Replay), len(c.Subscriptions))] {
			anew[want.Filter] = anew[want.Filter] || c.Replay[i] != 0 && want.RetainHandling == 0
		}
		m.file.Touch(s)
		m.endReplays(s, func(sub *subscription) bool { return anew[sub.filter.name] })
	}
	for i, want := range c.Subscriptions {
		sub, existed := m.setSubscription(s, want)
		a.Existed[i] = existed
		a.Route = max(a.Route, sub.filter.route)
		// A Shared Subscription gets no retained messages (MQTT 5 §4.8.2).
		if i < len(c.Replay) && !isShared(want.Filter) {
			m.beginReplay(s, sub, want.RetainHandling, existed, c.Replay[i])
		}
	}
	return &shoalpb.Answer{Subscribe: a}
}

// longFiltersFit reports whether the session has room for the long filters in more that it does
// not have yet. A filter that occurs twice counts twice.
func (m *machine) longFiltersFit(s *session, more []*shoalpb.Subscription) bool {
	size := uint64(0)
	for _, sub := range more {
		if _, has := s.subs.find(sub.Filter); !has && len(sub.Filter) > m.cfg.longFilter {
			size += uint64(len(sub.Filter))
		}
	}
	return size == 0 || m.longFilterBytes[s]+size <= m.limits.SubscriptionBytes
}

// patternsFit reports whether the session's filters do not get too many patterns by more.
func (m *machine) patternsFit(s *session, more []*shoalpb.Subscription) bool {
	if m.isFormat1() {
		return true
	}
	list := make([]string, len(more))
	for i, sub := range more {
		list[i] = sub.Filter
	}
	return m.patterns.Fit(s, list...)
}

// newSubscriptionBytes returns how much memory the subscriptions in more take that s does not have yet.
// A filter that occurs twice counts twice.
func (m *machine) newSubscriptionBytes(s *session, more []*shoalpb.Subscription) (size int) {
	for _, sub := range more {
		if _, has := s.subs.find(sub.Filter); !has {
			size += subscriptionBytes
			if m.filters.find(sub.Filter) == nil {
				size += filterBytes(sub.Filter)
			}
		}
	}
	return size
}

// countLongFilter updates long when a session subscribes to a filter or unsubscribes from it.
func (m *machine) countLongFilter(s *session, filter string, subscribed bool) {
	size := uint64(len(filter))
	switch {
	case len(filter) <= m.cfg.longFilter:
	case subscribed:
		m.longFilterBytes[s] += size
	case m.longFilterBytes[s] == size:
		delete(m.longFilterBytes, s)
	default:
		m.longFilterBytes[s] -= size
	}
}

// setSubscription adds or replaces one subscription. existed reports whether there was one.
func (m *machine) setSubscription(s *session, want *shoalpb.Subscription) (sub *subscription, existed bool) {
	m.file.Touch(s)
	options := optionsOf(want)
	i, existed := s.subs.find(want.Filter)
	if existed {
		sub := s.subs[i]
		m.filters.changeMember(sub, options)
		m.changeFilter(sub.filter, func(f *filter) {
			f.count(sub.options.qos(), ^uint32(0))
			f.count(options.qos(), 1)
			sub.options = options | sub.options&optReplays
		})
	} else {
		m.changeFilter(m.filters.findOrAdd(want.Filter), func(f *filter) {
			s.subs = slices.Insert(s.subs, i, f.add(s, options))
			m.filters.addMember(s.subs[i])
		})
		m.countSubscription(s, want.Filter, 1)
	}
	s.subs[i].setIdentifier(want.Identifier)
	return s.subs[i], existed
}

// countSubscription counts a subscription that a session got (more is 1) or lost (-1).
func (m *machine) countSubscription(s *session, filter string, more int) {
	m.subscriptionCount += more
	if isShared(filter) {
		m.sharedCount += more
	}
	if more > 0 {
		m.patterns.Add(s, filter)
	} else {
		m.patterns.Remove(s, filter)
	}
	m.quotas.Hold(m.payerOf(s), more*subscriptionBytes)
	m.payerOf(s).Shared += uint64(more * m.filterSurcharge(filter))
	m.countLongFilter(s, filter, more > 0)
}

// RouteFilters visits the Topic Filters with durable subscribers, and their highest QoS.
// The directory has the same routes once the outbox is empty.
func (m *machine) RouteFilters(yield func(filter string, qos uint8) bool) {
	m.filters.each(func(f *filter) bool { return yield(f.name, f.qos()) })
}

// changeFilter calls how, which changes the subscribers of f or their options. If that changes
// the shard's route for f, the directory is told.
func (m *machine) changeFilter(f *filter, how func(*filter)) {
	had, qos, bearer := len(f.subs) > 0, f.qos(), m.chargedSubscriber(f)
	how(f)
	m.chargeFilter(f, had, bearer)
	if sh := m.filters.shares[f.name]; sh != nil {
		m.sendShareRoute(sh)
		return
	}
	has := len(f.subs) > 0
	if has == had && f.qos() == qos {
		return
	}
	m.file.Touch(f)
	m.sendRoute(f)
	if !has {
		m.file.Forget(f)
		m.filters.plain.Delete(f.name)
	}
}

// sendRoute sends the shard's present route for f to the directory.
func (m *machine) sendRoute(f *filter) {
	f.route = m.pushRoute(&shoalpb.RouteChange{Filter: f.name, Present: len(f.subs) > 0, Qos: uint32(f.qos())})
}

// sendAllRoutes sends all routes to the directory, as if it had none.
func (m *machine) sendAllRoutes() {
	var list []*filter
	m.filters.plain.All(func(_ string, f *filter) bool {
		list = append(list, f)
		return true
	})
	slices.SortFunc(list, func(a, b *filter) int { return strings.Compare(a.name, b.name) })
	for _, f := range list {
		m.file.Touch(f)
		m.sendRoute(f)
	}
	for _, name := range slices.Sorted(maps.Keys(m.filters.shares)) {
		m.filters.shares[name].sent = memberCount{} // the directory is assumed to know nothing
		m.sendShareRoute(m.filters.shares[name])
	}
}

func (m *machine) applyUnsubscribe(s *session, c *shoalpb.Unsubscribe) *shoalpb.Answer {
	a := &shoalpb.UnsubscribeAnswer{Existed: make([]bool, len(c.Filters))}
	var left []string // Shared Subscriptions
	if s.hasReplays() {
		gone := make(map[string]bool, len(c.Filters))
		for _, name := range c.Filters {
			gone[name] = true
		}
		m.file.Touch(s)
		m.endReplays(s, func(sub *subscription) bool { return gone[sub.filter.name] })
	}
	for n, name := range c.Filters {
		var i int
		if i, a.Existed[n] = s.subs.find(name); !a.Existed[n] {
			continue
		}
		m.file.Touch(s)
		sub := s.subs[i]
		s.subs = slices.Delete(s.subs, i, i+1)
		m.removeSubscription(sub)
		if isShared(name) {
			left = append(left, name)
		}
	}
	if m.isFormat1() {
		for _, name := range left {
			m.redispatchUnsent(s, []string{name}, maxLimit, s.attached())
		}
	} else if len(left) > 0 {
		m.redispatchUnsent(s, left, maxLimit, s.attached())
	}
	return &shoalpb.Answer{Unsubscribe: a}
}

func (m *machine) removeSubscription(sub *subscription) {
	m.countSubscription(sub.session, sub.filter.name, -1)
	m.endReplay(sub.session, sub)
	m.changeFilter(sub.filter, func(f *filter) {
		f.remove(sub)
		m.filters.removeMember(sub)
	})
}

// unsubscribeAll removes all subscriptions of a session.
func (m *machine) unsubscribeAll(s *session) {
	m.endReplays(s, func(*subscription) bool { return true })
	for _, sub := range s.subs {
		m.removeSubscription(sub)
	}
	s.subs = nil
}

// chargedSubscriber returns the session whose user pays for a filter: the first subscriber by Client
// Identifier, or nil if the filter has many subscribers.
func (m *machine) chargedSubscriber(f *filter) (s *session) {
	if len(f.subs) > m.cfg.maxChargedSubscribers {
		return nil
	}
	for _, sub := range f.subs {
		if s == nil || sub.session.client < s.client {
			s = sub.session
		}
	}
	return s
}

// chargeFilter updates the accounts of a filter's memory after its subscribers have changed. had
// says whether it had any before, and bearer is the session that paid before.
func (m *machine) chargeFilter(f *filter, had bool, bearer *session) {
	size := filterBytes(f.name)
	switch has := len(f.subs) > 0; {
	case has && !had:
		m.quotas.HoldCommon(size)
	case had && !has:
		m.quotas.HoldCommon(-size)
	}
	if now := m.chargedSubscriber(f); now != bearer {
		if bearer != nil {
			m.payerOf(bearer).Held -= uint64(size)
		}
		if now != nil {
			m.payerOf(now).Held += uint64(size)
		}
	}
}
