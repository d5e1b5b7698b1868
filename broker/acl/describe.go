package acl

import (
	"slices"

	"github.com/shoalmq/shoal/broker/access"
)

// This file answers questions about a user, of whose connections nothing is known.

// mayApplyTo is appliesToClient for the conditions about the user alone.
func (r *rule) mayApplyTo(who *access.Identity) bool {
	ofUser := rule{user: r.user, anonymous: r.anonymous, users: r.users, groups: r.groups}
	return ofUser.appliesToClient(&access.Client{ID: who.Username, Identity: who})
}

// AllowsSomeTopic reports whether a rule or the default may allow a user to publish or subscribe. It ignores denials.
func (s *Set) AllowsSomeTopic(who *access.Identity) bool {
	file, c := s.rules.Load(), &access.Client{ID: who.Username, Identity: who}
	lists, byDefault := []*Rules{file}, file.allow
	if from := s.askSource(c); from != nil {
		grouped := *who
		who, grouped.Groups = &grouped, from.layers.Groups
		lists, byDefault = append(lists, from.layers.Lists...), s.allowsByDefault(file, &from.layers)
	}
	return byDefault || slices.ContainsFunc(lists, func(list *Rules) bool {
		return slices.ContainsFunc(list.rules, func(r rule) bool { return !r.deny && len(r.filters) > 0 && r.mayApplyTo(who) })
	})
}

// FileRules returns the rules of the file in their order, also those in Mosquitto's format. Unless who is nil, it returns
// only those that may apply to that user.
func (s *Set) FileRules(who *access.Identity) (specs []Spec) {
	for _, r := range s.rules.Load().rules {
		if who == nil || r.mayApplyTo(who) {
			specs = append(specs, r.describe())
		}
	}
	return specs
}

func (r *rule) describe() Spec {
	if r.spec != nil {
		return *r.spec
	}
	s := Spec{Topics: r.filters}
	actions := &s.Allow
	if r.deny {
		actions = &s.Deny
	}
	if r.publish {
		*actions = append(*actions, "publish")
	}
	if r.receive {
		*actions = append(*actions, "subscribe")
	}
	if r.user != nil && *r.user == "" {
		s.Anonymous = new(true)
	} else if r.user != nil {
		s.Users = []string{*r.user}
	}
	return s
}
