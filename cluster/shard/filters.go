package shard

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/stream"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// filters owns the Topic Filters of all durable sessions, with their subscribers. A filter
// without subscribers is removed. Whenever the shard's route for a filter changes, the
// outbox sends the change to the directory.
type filters struct {
	*core
	queues  *queues
	shares  *shares
	replays *replays
	tree    topic.Trie[*filter] // all except Shared Subscriptions
	// subscribed counts the subscriptions, sharing those of them that are shared.
	subscribed, sharing int
	// long has the sessions with filters longer than longFilter, and the total length of
	// these filters.
	long     map[*session]uint64
	patterns topic.Patterns[*session]
}

func newFilters(c *core, q *queues, sh *shares, r *replays) *filters {
	return &filters{core: c, queues: q, shares: sh, replays: r, long: map[*session]uint64{}, patterns: topic.Patterns[*session]{}}
}

// subscribe adds or replaces subscriptions: all of them, or none if a limit is exceeded.
func (fs *filters) subscribe(s *session, c *shoalpb.Subscribe) *shoalpb.Answer {
	most := fs.queues.limitsOf(s).subscriptions
	if c.NoSpace && fs.format >= stream.FormatRefusals {
		most = min(most, len(s.subs))
	}
	if s.subs.with(c.Subscriptions) > most || !fs.longFit(s, c.Subscriptions) || !fs.patternsFit(s, c.Subscriptions) || !fs.mayHold(fs.payerOf(s).User, fs.newBytes(s, c.Subscriptions)) ||
		slices.ContainsFunc(c.Subscriptions, refused) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	a := &shoalpb.SubscribeAnswer{Existed: make([]bool, len(c.Subscriptions))}
	if s.replays() { // those that begin anew; replayFor would look for each of them
		anew := make(map[string]bool, len(c.Replay))
		for i, want := range c.Subscriptions[:min(len(c.Replay), len(c.Subscriptions))] {
			anew[want.Filter] = anew[want.Filter] || c.Replay[i] != 0 && want.RetainHandling == 0
		}
		fs.file.Touch(s)
		fs.replays.endAll(s, func(sub *subscription) bool { return anew[sub.filter.name] })
	}
	for i, want := range c.Subscriptions {
		sub, existed := fs.setSubscription(s, want)
		a.Existed[i] = existed
		a.Route = max(a.Route, sub.filter.route)
		// A Shared Subscription gets no retained messages (MQTT 5 §4.8.2).
		if i < len(c.Replay) && !isShared(want.Filter) {
			fs.replays.replayFor(s, sub, want.RetainHandling, existed, c.Replay[i])
		}
	}
	return &shoalpb.Answer{Subscribe: a}
}

// longFit reports whether the session has room for the long filters in more that it does
// not have yet. A filter that occurs twice counts twice.
func (fs *filters) longFit(s *session, more []*shoalpb.Subscription) bool {
	size := uint64(0)
	for _, sub := range more {
		if _, has := s.subs.find(sub.Filter); !has && len(sub.Filter) > fs.cfg.longFilter {
			size += uint64(len(sub.Filter))
		}
	}
	return size == 0 || fs.long[s]+size <= fs.bounds.SubscriptionBytes
}

// patternsFit reports whether the session's filters do not get too many patterns by more.
func (fs *filters) patternsFit(s *session, more []*shoalpb.Subscription) bool {
	if fs.format < stream.FormatPatterns {
		return true
	}
	list := make([]string, len(more))
	for i, sub := range more {
		list[i] = sub.Filter
	}
	return fs.patterns.Fit(s, list...)
}

// newBytes returns how much memory the subscriptions in more take that s does not have yet.
// A filter that occurs twice counts twice.
func (fs *filters) newBytes(s *session, more []*shoalpb.Subscription) (size int) {
	for _, sub := range more {
		if _, has := s.subs.find(sub.Filter); !has {
			size += subscriptionBytes
			if fs.lookup(sub.Filter) == nil {
				size += filterBytes(sub.Filter)
			}
		}
	}
	return size
}

// countLong updates long when a session subscribes to a filter or unsubscribes from it.
func (fs *filters) countLong(s *session, filter string, subscribed bool) {
	size := uint64(len(filter))
	switch {
	case len(filter) <= fs.cfg.longFilter:
	case subscribed:
		fs.long[s] += size
	case fs.long[s] == size:
		delete(fs.long, s)
	default:
		fs.long[s] -= size
	}
}

// setSubscription adds or replaces one subscription. existed reports whether there was one.
func (fs *filters) setSubscription(s *session, want *shoalpb.Subscription) (sub *subscription, existed bool) {
	fs.file.Touch(s)
	options := optionsOf(want)
	i, existed := s.subs.find(want.Filter)
	if existed {
		sub := s.subs[i]
		fs.shares.regrade(sub, options)
		fs.change(sub.filter, func(f *filter) {
			f.count(sub.options.qos(), ^uint32(0))
			f.count(options.qos(), 1)
			sub.options = options | sub.options&optReplays
		})
	} else {
		fs.change(fs.filter(want.Filter), func(f *filter) {
			s.subs = slices.Insert(s.subs, i, f.add(s, options))
			fs.shares.enter(s.subs[i])
		})
		fs.countSubscribed(s, want.Filter, 1)
	}
	s.subs[i].identify(want.Identifier)
	return s.subs[i], existed
}

// countSubscribed counts a subscription that a session got (more is 1) or lost (-1).
func (fs *filters) countSubscribed(s *session, filter string, more int) {
	fs.subscribed += more
	if isShared(filter) {
		fs.sharing += more
	}
	if more > 0 {
		fs.patterns.Add(s, filter)
	} else {
		fs.patterns.Remove(s, filter)
	}
	fs.book.Hold(fs.payerOf(s), more*subscriptionBytes)
	fs.payerOf(s).Shared += uint64(more * fs.sharedBytes(filter))
	fs.countLong(s, filter, more > 0)
}

// filter returns the record of a filter; it makes one without subscribers if there is none.
func (fs *filters) filter(name string) *filter {
	if f := fs.lookup(name); f != nil {
		return f
	}
	f := &filter{name: strings.Clone(name)}
	if isShared(name) {
		fs.shares.add(f)
	} else {
		fs.tree.Set(f.name, f)
	}
	return f
}

// lookup returns the record of a filter, nil if there is none.
func (fs *filters) lookup(name string) *filter {
	if isShared(name) {
		if sh := fs.shares.byName[name]; sh != nil {
			return sh.filter
		}
		return nil
	}
	f, _ := fs.tree.Lookup(name)
	return f
}

// eachFilter visits all filters, in an order that depends only on their names.
func (fs *filters) eachFilter(yield func(*filter) bool) {
	more := true
	fs.tree.All(func(_ string, f *filter) bool {
		more = yield(f)
		return more
	})
	for _, name := range slices.Sorted(maps.Keys(fs.shares.byName)) {
		if more = more && yield(fs.shares.byName[name].filter); !more {
			return
		}
	}
}

// RouteFilters visits the Topic Filters with durable subscribers, and their highest QoS.
// The directory has the same routes once the outbox is empty.
func (fs *filters) RouteFilters(yield func(filter string, qos uint8) bool) {
	fs.eachFilter(func(f *filter) bool { return yield(f.name, f.qos()) })
}

// change calls how, which changes the subscribers of f or their options. If that changes
// the shard's route for f, the directory is told.
func (fs *filters) change(f *filter, how func(*filter)) {
	had, qos, bearer := len(f.subs) > 0, f.qos(), fs.bearer(f)
	how(f)
	fs.paid(f, had, bearer)
	if sh := fs.shares.byName[f.name]; sh != nil {
		fs.shares.tell(sh)
		return
	}
	has := len(f.subs) > 0
	if has == had && f.qos() == qos {
		return
	}
	fs.file.Touch(f)
	fs.tell(f)
	if !has {
		fs.file.Forget(f)
		fs.tree.Delete(f.name)
	}
}

// tell sends the shard's present route for f to the directory.
func (fs *filters) tell(f *filter) {
	f.route = fs.pushRoute(&shoalpb.RouteChange{Filter: f.name, Present: len(f.subs) > 0, Qos: uint32(f.qos())})
}

// tellAll sends all routes to the directory, as if it had none.
func (fs *filters) tellAll() {
	var list []*filter
	fs.tree.All(func(_ string, f *filter) bool {
		list = append(list, f)
		return true
	})
	slices.SortFunc(list, func(a, b *filter) int { return strings.Compare(a.name, b.name) })
	for _, f := range list {
		fs.file.Touch(f)
		fs.tell(f)
	}
	for _, name := range slices.Sorted(maps.Keys(fs.shares.byName)) {
		fs.shares.byName[name].told = memberCount{} // the directory is assumed to know nothing
		fs.shares.tell(fs.shares.byName[name])
	}
}

func (fs *filters) unsubscribe(s *session, c *shoalpb.Unsubscribe) *shoalpb.Answer {
	a := &shoalpb.UnsubscribeAnswer{Existed: make([]bool, len(c.Filters))}
	var left []string // Shared Subscriptions
	if s.replays() {
		gone := make(map[string]bool, len(c.Filters))
		for _, name := range c.Filters {
			gone[name] = true
		}
		fs.file.Touch(s)
		fs.replays.endAll(s, func(sub *subscription) bool { return gone[sub.filter.name] })
	}
	for n, name := range c.Filters {
		var i int
		if i, a.Existed[n] = s.subs.find(name); !a.Existed[n] {
			continue
		}
		fs.file.Touch(s)
		sub := s.subs[i]
		s.subs = slices.Delete(s.subs, i, i+1)
		fs.removeSubscription(sub)
		if isShared(name) {
			left = append(left, name)
		}
	}
	if fs.format < stream.FormatRegisters {
		for _, name := range left {
			fs.queues.passUnsent(s, []string{name}, maxLimit, s.attached())
		}
	} else if len(left) > 0 {
		fs.queues.passUnsent(s, left, maxLimit, s.attached())
	}
	return &shoalpb.Answer{Unsubscribe: a}
}

func (fs *filters) removeSubscription(sub *subscription) {
	fs.countSubscribed(sub.session, sub.filter.name, -1)
	fs.replays.end(sub.session, sub)
	fs.change(sub.filter, func(f *filter) {
		f.remove(sub)
		fs.shares.leave(sub)
	})
}

// unsubscribeAll removes all subscriptions of a session.
func (fs *filters) unsubscribeAll(s *session) {
	fs.replays.endAll(s, func(*subscription) bool { return true })
	for _, sub := range s.subs {
		fs.removeSubscription(sub)
	}
	s.subs = nil
}

// bearer returns the session whose user pays for a filter: the first subscriber by Client
// Identifier, or nil if the filter has many subscribers.
func (fs *filters) bearer(f *filter) (s *session) {
	if len(f.subs) > fs.cfg.bearers {
		return nil
	}
	for _, sub := range f.subs {
		if s == nil || sub.session.client < s.client {
			s = sub.session
		}
	}
	return s
}

// paid updates the accounts of a filter's memory after its subscribers have changed. had
// says whether it had any before, and bearer is the session that paid before.
func (fs *filters) paid(f *filter, had bool, bearer *session) {
	size := filterBytes(f.name)
	switch has := len(f.subs) > 0; {
	case has && !had:
		fs.book.HoldCommon(size)
	case had && !has:
		fs.book.HoldCommon(-size)
	}
	if now := fs.bearer(f); now != bearer {
		if bearer != nil {
			fs.payerOf(bearer).Held -= uint64(size)
		}
		if now != nil {
			fs.payerOf(now).Held += uint64(size)
		}
	}
}
