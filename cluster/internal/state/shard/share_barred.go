package shard

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/due"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A member is barred if its access rules deny all topics of its Shared Subscription. It gets only messages that no other
// member can take, and its backlog goes to the others. This file derives that from the rules of the queues.

// updateBarred must follow each change of s.
func (m *machine) updateBarred(s *session) {
	t, rules := &m.filters, s.queue.PresentRules() // no queue has any before format 19
	if _, was := t.barred[s]; !was && len(rules) == 0 {
		return
	}
	delete(t.barred, s)
	for _, sub := range s.subs.shared() {
		_, filter, _, _ := topic.ParseShare(sub.filter.name) // it was valid at SUBSCRIBE
		is := deniesAll(rules, filter)
		if is {
			if t.barred == nil {
				t.barred = map[*session]struct{}{}
			}
			t.barred[s] = struct{}{}
		}
		if is == sub.isBarred {
			continue
		}
		sh := t.shares[sub.filter.name]
		if sub.isBarred = is; is {
			sh.barred++
		} else {
			sh.barred--
		}
		t.changedBars = append(t.changedBars, sh)
	}
}

// deniesAll reports whether receive rules surely deny each topic of a filter.
func deniesAll(rules []*shoalpb.ReceiveRule, filter string) bool {
	for _, r := range rules {
		switch {
		case r.Filter == "":
			return !r.Allow
		case r.Allow && topic.Intersects(r.Filter, filter):
			return false
		case !r.Allow && topic.Covers(r.Filter, filter):
			return true
		}
	}
	return false
}

// sendChangedBars sends the routes that updateBarred has changed. It sorts them, because replicas touch sessions in any order.
func (m *machine) sendChangedBars() {
	slices.SortFunc(m.filters.changedBars, func(a, b *share) int { return strings.Compare(a.name, b.name) })
	for _, sh := range slices.Compact(m.filters.changedBars) {
		if m.filters.shares[sh.name] == sh {
			m.sendShareRoute(sh)
		}
	}
	m.filters.changedBars = nil
}

// HasBarred reports whether any member is barred.
func (m *machine) HasBarred() bool { return len(m.filters.barred) > 0 }

// findEntitled must follow a change of the members.
func (sh *share) findEntitled() {
	if sh.entitled = nil; sh.barred == 0 {
		return
	}
	e := &share{filter: &filter{name: sh.name}}
	for _, sub := range sh.subs {
		if sub.isBarred {
			continue
		}
		e.subs = append(e.subs, sub)
		e.filter.count(sub.options.qos(), 1)
		if sub.session.isSeated() {
			e.attached = append(e.attached, sub)
		}
		if sub.options.qos() > 0 {
			e.storing = append(e.storing, sub)
		}
	}
	if len(e.attached)+len(e.storing) > 0 {
		sh.entitled = e
	}
}

// preferred returns the members that get new messages.
func (sh *share) preferred() *share {
	if sh.entitled != nil {
		return sh.entitled
	}
	return sh
}

// yields reports whether a member is barred, and others in this shard get its messages.
func (m *machine) yields(sub *subscription) bool {
	return sub.isBarred && m.filters.shares[sub.filter.name].entitled != nil
}

func (s *session) isBarredFrom(share string) bool {
	i, isMember := s.subs.find(share)
	return isMember && s.subs[i].isBarred
}

// passFromBarred makes a new message due, because its node has chosen this shard before it knew that sub is barred. It counts as
// stored, so no limit drops it, even if it comes back.
func (m *machine) passFromBarred(b **body.Body, message *shoalpb.Message, sub *subscription) {
	s := sub.session
	p := &shoalpb.Pick{Share: sub.filter.name, Only: true, Stored: true, Owner: m.payerOf(s).User, Policy: s.queue.Policy()}
	m.addDue(&due.Message{Body: m.useBody(b, message), Pick: p})
}
