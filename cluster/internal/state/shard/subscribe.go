package shard

import (
	"math"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/history"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retainedsend"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file adds and removes subscriptions. A filter without subscribers is removed. Whenever the
// shard's route for a filter changes, the outbox sends the change to the directory.

// applySubscribe adds or replaces subscriptions: all of them, or none if a limit is exceeded.
func (m *machine) applySubscribe(s *session, c *shoalpb.Subscribe) *shoalpb.Answer {
	if c.Activate {
		m.sends.Activate(s.sends())
		return nil
	}
	limit := m.queues.Limits(m.handle(s)).Subscriptions
	if c.NoSpace && m.rules.RefusesWithoutSpace {
		limit = min(limit, len(s.subs))
	}
	routed := c.Subscriptions
	if slices.ContainsFunc(routed, history.IsReader) {
		routed = slices.DeleteFunc(slices.Clone(routed), history.IsReader)
	}
	// readersFit counts both sorts, and lets a session that is above the limit replace what it has.
	if !m.rules.ReplacesAboveLimit && s.subs.countWith(routed) > limit || !m.longFiltersFit(s, routed) || !m.patternsFit(s, routed) ||
		!m.mayHoldBytes(m.payerOf(s).User, m.newSubscriptionBytes(s, routed)+m.newReaderBytes(s, c.Subscriptions)) ||
		!m.readersFit(s, c.Subscriptions, limit) || slices.ContainsFunc(c.Subscriptions, isInvalidSubscription) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	a := &shoalpb.SubscribeAnswer{Existed: make([]bool, len(c.Subscriptions))}
	if s.sends().IsSending() { // end them in one pass; beginSend would search for each
		restarted := make(map[string]bool, len(c.Replay))
		for i, want := range c.Subscriptions[:min(len(c.Replay), len(c.Subscriptions))] {
			restarted[want.Filter] = restarted[want.Filter] || c.Replay[i] != 0 && want.RetainHandling == 0
		}
		m.touch(s)
		m.endSends(s, func(filter string) bool { return restarted[filter] })
	}
	var added []string
	firstSend, sendsToNew := m.sends.LastID()+1, false
	for i, want := range c.Subscriptions {
		if history.IsReader(want) {
			a.Existed[i] = m.setReader(s, want)
			continue
		}
		sub, existed := m.setSubscription(s, want)
		a.Existed[i] = m.removeReader(s, want.Filter) || existed // its history has gone
		a.Route = max(a.Route, m.routeNumber(sub.filter))
		if isShared(want.Filter) { // all of its topics are allowed, and it gets no retained messages (MQTT 5 §4.8.2)
			continue
		}
		if c.RetainedFirst && !a.Existed[i] {
			added = append(added, sub.filter.name)
		}
		m.queues.Subscribed(m.handle(s), want)
		if i < len(c.Replay) && c.Replay[i] != 0 && retainedsend.IsWanted(want, existed) {
			m.beginSend(sub, retainedsend.Start{Group: c.Replay[i], Existed: existed, Pending: c.Pending && !a.Existed[i]})
			sendsToNew = sendsToNew || !a.Existed[i]
		}
	}
	if sendsToNew && c.RetainedFirst && m.roleOf(s) == backlog.Client {
		m.sends.BeginHold(s.sends(), added, firstSend)
	}
	return &shoalpb.Answer{Subscribe: a}
}

// longFiltersFit reports whether the session has room for the long filters in added that it does
// not have yet. A filter that occurs twice counts twice.
func (m *machine) longFiltersFit(s *session, added []*shoalpb.Subscription) bool {
	size := uint64(0)
	for _, sub := range added {
		if _, has := s.subs.find(sub.Filter); !has && len(sub.Filter) > m.cfg.longFilter {
			size += uint64(len(sub.Filter))
		}
	}
	return size == 0 || m.longFilterBytes[s]+size <= m.limits.SubscriptionBytes
}

// patternsFit reports whether the session stays within topic.MaxPatterns with the added subscriptions.
func (m *machine) patternsFit(s *session, added []*shoalpb.Subscription) bool {
	if !m.rules.PatternLimit {
		return true
	}
	list := make([]string, len(added))
	for i, sub := range added {
		list[i] = sub.Filter
	}
	return m.patterns.Fit(s, list...)
}

// newSubscriptionBytes returns how much memory the subscriptions in added take that s does not have yet.
// A filter that occurs twice counts twice.
func (m *machine) newSubscriptionBytes(s *session, added []*shoalpb.Subscription) (size int) {
	for _, sub := range added {
		if _, has := s.subs.find(sub.Filter); !has {
			size += subscriptionBytes
			if m.filters.find(sub.Filter) == nil {
				size += filterBytes(sub.Filter)
			}
		}
	}
	return size
}

// countLongFilter updates longFilterBytes when a session subscribes to a filter or unsubscribes from
// it.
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
	m.touch(s)
	options := optionsOf(want)
	i, existed := s.subs.find(want.Filter)
	if existed {
		sub := s.subs[i]
		if isShared(want.Filter) {
			m.shares.SetQoS(want.Filter, s.client, options.qos())
		}
		m.changeFilter(sub.filter, func(f *filter) {
			f.count(sub.options.qos(), ^uint32(0))
			f.count(options.qos(), 1)
			sub.options = options
		})
	} else {
		m.changeFilter(m.filters.findOrAdd(want.Filter), func(f *filter) {
			s.subs = slices.Insert(s.subs, i, m.addSubscriber(f, s, options))
		})
		m.countSubscription(s, want.Filter, 1)
	}
	s.subs[i].setIdentifier(want.Identifier)
	if s.sends().Has(want.Filter) {
		s.sends().Replace(s.subs[i].forSend())
	}
	return s.subs[i], existed
}

// addSubscriber makes a subscription of s to f.
func (m *machine) addSubscriber(f *filter, s *session, o options) *subscription {
	sub := f.add(s, o)
	if isShared(f.name) {
		m.shares.Join(f.name, sub, s.client, s.seat(), o.qos())
	}
	return sub
}

// replaceSubscriptions gives a reserved session exactly these filters, with the options of like. It adds the new ones
// first, so that a topic that both match always has a route.
func (m *machine) replaceSubscriptions(s *session, filters []string, like *shoalpb.Subscription) {
	gone := &shoalpb.Unsubscribe{}
	for _, sub := range s.subs {
		if !slices.Contains(filters, sub.filter.name) {
			gone.Filters = append(gone.Filters, sub.filter.name)
		}
	}
	for _, like.Filter = range filters {
		m.setSubscription(s, like)
	}
	m.applyUnsubscribe(s, gone)
}

// countSubscription counts a subscription that a session got (delta is 1) or lost (-1).
func (m *machine) countSubscription(s *session, filter string, delta int) {
	m.subscriptionCount += delta
	if isShared(filter) {
		m.sharedCount += delta
	}
	if delta > 0 {
		m.patterns.Add(s, filter)
	} else {
		m.patterns.Remove(s, filter)
	}
	m.quotas.Hold(m.payerOf(s), delta*subscriptionBytes)
	m.payerOf(s).Shared += uint64(delta * m.filterSurcharge(filter))
	m.countLongFilter(s, filter, delta > 0)
}

// RouteFilters visits the Topic Filters with durable subscribers, and their highest QoS.
// The directory has the same routes once the outbox is empty.
func (m *machine) RouteFilters(yield func(filter string, qos uint8) bool) {
	m.filters.each(func(f *filter) bool { return yield(f.name, f.qos()) })
}

// changeFilter calls change, which changes the subscribers of f or their options. If that changes
// the shard's route for f, the directory is told.
func (m *machine) changeFilter(f *filter, change func(*filter)) {
	had, qos, charged := len(f.subs) > 0, f.qos(), m.chargedSubscriber(f)
	change(f)
	m.chargeFilter(f, had, charged)
	has := len(f.subs) > 0
	if isShared(f.name) {
		if m.sendShareRoutes(f.name); !has {
			delete(m.filters.shared, f.name)
		}
		return
	}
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

// routeNumber returns the outbox number of the latest route change of f.
func (m *machine) routeNumber(f *filter) uint64 {
	if isShared(f.name) {
		return m.shares.RouteNumber(f.name)
	}
	return f.route
}

// rowOf returns the object that has the row of f.
func (m *machine) rowOf(f *filter) statefile.Object {
	if isShared(f.name) {
		return m.shares.Row(f.name)
	}
	return f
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
	m.sendShareRoutes(m.shares.ForgetAnnounced()...)
}

func (m *machine) applyUnsubscribe(s *session, c *shoalpb.Unsubscribe) *shoalpb.Answer {
	a := &shoalpb.UnsubscribeAnswer{Existed: make([]bool, len(c.Filters))}
	var left []string // Shared Subscriptions
	if s.sends().IsSending() {
		gone := make(map[string]bool, len(c.Filters))
		for _, name := range c.Filters {
			gone[name] = true
		}
		m.touch(s)
		m.endSends(s, func(filter string) bool { return gone[filter] })
	}
	for n, name := range c.Filters {
		var i int
		if i, a.Existed[n] = s.subs.find(name); !a.Existed[n] {
			a.Existed[n] = m.removeReader(s, name)
			continue
		}
		m.touch(s)
		sub := s.subs[i]
		s.subs = slices.Delete(s.subs, i, i+1)
		m.removeSubscription(sub)
		if isShared(name) {
			left = append(left, name)
		}
	}
	switch {
	case len(left) == 0:
	case m.rules.SafeMoves: // the entries stay (MQTT 5 §3.10.4), until the leader finds a member with room
		if m.queues.LeaveShares(m.handle(s)); m.eff != nil {
			m.eff.LeftShares = append(m.eff.LeftShares, left...)
		}
	case !m.rules.LeavesSharesTogether:
		for _, name := range left {
			m.redispatchUnsent(s, []string{name}, math.MaxInt, s.attached())
		}
	default:
		m.redispatchUnsent(s, left, math.MaxInt, s.attached())
		if m.queues.LeaveShares(m.handle(s)) {
			m.leaveTail(s)
		}
	}
	return &shoalpb.Answer{Unsubscribe: a}
}

// removeSubscription removes one that has no retained send.
func (m *machine) removeSubscription(sub *subscription) {
	m.countSubscription(sub.session, sub.filter.name, -1)
	m.changeFilter(sub.filter, func(f *filter) {
		if f.remove(sub); isShared(f.name) {
			m.shares.Leave(f.name, sub.session.client)
		}
	})
}

// unsubscribeAll removes all subscriptions of a session.
func (m *machine) unsubscribeAll(s *session) {
	m.endSends(s, func(string) bool { return true })
	for _, sub := range s.subs {
		m.removeSubscription(sub)
	}
	s.subs = nil
	m.removeReaders(s)
}
