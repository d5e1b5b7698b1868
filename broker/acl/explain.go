package acl

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
)

// ExplainReceive is part of access.Permissions.
func (p *permissions) ExplainReceive(topic string) access.Decision {
	return p.explain(func(s *clauses) (bool, *rule) { return s.receive(topic) })
}

// ExplainSubscribe is part of access.Permissions.
func (p *permissions) ExplainSubscribe(filter string, shared bool) access.Decision {
	return p.explain(func(s *clauses) (bool, *rule) { return s.subscribe(filter, shared) })
}

// explain asks the rules of the file, and then those of the client's identity. The first denial
// decides.
func (p *permissions) explain(ask func(*clauses) (bool, *rule)) (d access.Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refreshRules()
	for _, s := range []*clauses{p.clauses, p.granted} {
		if s == nil {
			continue
		}
		allow, by := ask(s)
		if d = decision(allow, by); !allow {
			return d
		}
	}
	return d
}

func decision(allow bool, by *rule) access.Decision {
	d := access.Decision{Allowed: allow}
	if by != nil {
		d.By = by.where
	}
	return d
}

// AsksMore reports whether the rules depend on more than a client's names and address, such as its
// groups. If they do, names and address are not enough to explain a decision.
func (s *Set) AsksMore() bool {
	return s.source != nil || slices.ContainsFunc(s.rules.Load().rules, func(r rule) bool {
		return r.groups != nil || r.certificates != nil || r.listeners != nil || len(r.claims) > 0 ||
			!r.literal && !r.pattern && slices.ContainsFunc(r.filters, func(f string) bool { return strings.Contains(f, "%{") })
	})
}

// Publishers reports whether the rules let any client publish to a Topic Name, and which rule
// decides. It assumes that clients with all names exist, so it may allow too much, but it
// denies only what nobody may do.
func (s *Set) Publishers(name string) access.Decision {
	if s.source != nil { // the rules of any user may allow it
		return access.Decision{Allowed: true}
	}
	rules := s.rules.Load()
	for i := range rules.rules {
		r := &rules.rules[i]
		if r.publish && (r.deny && r.deniesAll(name) || !r.deny && r.mayAllow(name)) {
			return decision(!r.deny, r)
		}
	}
	return decision(rules.allow, nil)
}
