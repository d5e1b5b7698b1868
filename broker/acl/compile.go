package acl

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
)

// clauses are the rules for one client. common has the rules whose filters are the same for
// many clients; these clients share it. own has the filters with the client's names.
// Immutable.
type clauses struct {
	common *list
	own    list
	// next, if not nil, decides if none of these clauses applies; otherwise allow does.
	next  *clauses
	allow bool
	// connectBy is the rule that decides about connecting, nil for none.
	connectBy *rule
}

func (s *clauses) mayConnect() bool { return s.connectBy == nil || !s.connectBy.deny }

// clausesFor returns the rules for a client, and whether it may connect.
func (r *Rules) clausesFor(c *access.Client) (*clauses, bool) {
	out := &clauses{allow: r.allow}
	var common []int32
	for _, i := range r.candidates(c) {
		rule := &r.rules[i]
		if !rule.appliesToClient(c) {
			continue
		}
		if rule.connect && out.connectBy == nil {
			out.connectBy = rule
		}
		if rule.pattern && strings.ContainsAny(c.ID+c.Identity.Username, "+#") {
			out.own.add(clause{rule: &unsafeName, ruleIndex: i})
			break // no later rule may allow anything
		}
		if slices.ContainsFunc(rule.filters, rule.isCommon) {
			common = append(common, i)
		}
		out.own.addClientFilters(rule, i, c)
	}
	if c.Identity.Superuser {
		return &clauses{common: &list{}, allow: true, connectBy: out.connectBy}, out.mayConnect()
	}
	out.own.makeIndex()
	out.common = r.commonList(common)
	return out, out.mayConnect()
}

// isCommon reports whether a filter of the rule has no placeholders for client names.
func (r *rule) isCommon(filter string) bool { return r.literal || !hasPlaceholders(filter) }

// addClientFilters adds the filters of a rule that have placeholders, with the client's names filled in.
func (l *list) addClientFilters(rule *rule, at int32, c *access.Client) {
	for _, f := range rule.filters {
		if rule.isCommon(f) {
			continue
		}
		f, state := expand(f, rule.pattern, placeholderValues(c))
		switch {
		case state == expanded && topic.ValidateFilter(f) == nil:
			l.add(newClause(rule, f, at))
		case state != nameMissing && rule.deny: // the name is unsafe, or makes the filter too long
			// The filter to deny cannot be built, so no later rule may allow anything.
			l.add(clause{rule: &unsafeName, ruleIndex: at})
		}
	}
}

// unsafeName denies everything to clients whose names must not be in filters.
var unsafeName = rule{where: "the client's name contains +, # or /, or is too long", deny: true, publish: true, receive: true}

// each calls f with all clauses, in the order of their rules, until f returns false.
func (s *clauses) each(f func(*clause) bool) {
	own, common := s.own.clauses, s.common.clauses
	for len(own)+len(common) > 0 {
		next := &common
		if len(common) == 0 || len(own) > 0 && own[0].ruleIndex <= common[0].ruleIndex {
			next = &own
		}
		if !f(&(*next)[0]) {
			return
		}
		*next = (*next)[1:]
	}
}

// publish decides about a PUBLISH. It also returns the rule that decided, nil for none.
func (s *clauses) publish(name string, qos packet.QoS, retain bool) (bool, *rule) {
	return s.decide(name, func(r *rule) bool { return r.publish && r.appliesToPublish(qos, retain) })
}

// receive decides about a delivery, like publish.
func (s *clauses) receive(name string) (bool, *rule) {
	return s.decide(name, func(r *rule) bool { return r.receive })
}

func (s *clauses) decide(name string, applies func(*rule) bool) (allow bool, by *rule) {
	c := s.common.first(name, applies)
	// If both belong to the same rule, the one in own wins, because it may be unsafeName.
	if own := s.own.first(name, applies); own != nil && (c == nil || own.ruleIndex <= c.ruleIndex) {
		c = own
	}
	switch {
	case c == nil && s.next != nil:
		return s.next.decide(name, applies)
	case c == nil:
		return s.allow, nil
	}
	return !c.deny, c.rule
}

// subscribe decides about a subscription. The client must be allowed to receive some of the
// topics that the filter matches, or all of them for a Shared Subscription. It may deny too
// much: it does not notice that several rules together cover a filter.
func (s *clauses) subscribe(filter string, shared bool) (allow bool, by *rule) {
	allow = s.allow
	plain := literalPrefixLen(filter)
	s.each(func(c *clause) bool {
		if !c.receive || !c.mayIntersect(filter, plain) {
			return true
		}
		covers := c.filter == "" || topic.Covers(c.filter, filter)
		meets := covers || topic.Intersects(c.filter, filter)
		switch {
		case c.deny && (covers || shared && meets):
			allow, by = false, c.rule
		case !c.deny && (covers || !shared && meets):
			allow, by = true, c.rule
		}
		return by == nil
	})
	if by == nil && s.next != nil {
		return s.next.subscribe(filter, shared)
	}
	return allow, by
}
