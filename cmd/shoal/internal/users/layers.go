package users

import (
	"encoding/json"
	"sync"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// rights are what decides about the rules of a user.
type rights struct {
	groups []string
	rules  *acl.Rules // nil for none
}

func rightsOf(name string, u *shoalpb.User) rights {
	return rights{u.Groups, compile(name, "", u.Rules)}
}

// Version is part of acl.Source.
func (l *Logins) Version() uint64 { return l.Cluster.Users().LastEdit() }

// Layers is part of acl.Source. A client that another part of the chain has accepted does not get the
// rules of the cluster's user with its name.
func (l *Logins) Layers(who *access.Identity) acl.Layers { return l.layersAt(l.Cluster.Users(), who) }

// fixedSource is the acl.Source for one revision of the users.
type fixedSource struct {
	logins *Logins
	all    *directory.Users
}

func (fixedSource) Version() uint64 { return 0 }

func (s fixedSource) Layers(who *access.Identity) acl.Layers { return s.logins.layersAt(s.all, who) }

func (l *Logins) layersAt(all *directory.Users, who *access.Identity) acl.Layers {
	own := rights{groups: who.Groups}
	switch p := who.Proof.(type) {
	case *proof:
		own = p.verdictAt(all).rights
	case assumedProof:
		own = p.rights
	}
	out := acl.Layers{Groups: own.groups, Default: all.Group("").Rules.GetByDefault(), Restricted: all.AllowsTopics()}
	add := func(list *acl.Rules) {
		if list != nil {
			out.Lists = append(out.Lists, list)
		}
	}
	add(own.rules)
	for _, group := range own.groups {
		if group != "" { // a token may name any group
			add(l.rulesOf(all, group))
		}
	}
	add(l.rulesOf(all, ""))
	return out
}

// assumedProof is the proof of a client that exists only in a question about the rules.
type assumedProof struct{ rights rights }

// Check is part of access.Proof.
func (assumedProof) Check() error { return nil }

// groupRules caches the compiled rules of groups, which all their members share.
type groupRules struct {
	revision uint64
	byName   sync.Map
}

// rulesOf returns the rules of a group, nil for none. "" names everybody.
func (l *Logins) rulesOf(all *directory.Users, group string) *acl.Rules {
	stored := all.Group(group).Rules
	if stored.GetCount() == 0 {
		return nil
	}
	cache := l.groups.Load()
	if cache.revision != all.RulesRevision() {
		fresh := &groupRules{revision: all.RulesRevision()}
		if cache.revision < fresh.revision {
			l.groups.CompareAndSwap(cache, fresh)
		}
		cache = fresh
	}
	rules, ok := cache.byName.Load(group)
	if !ok {
		rules, _ = cache.byName.LoadOrStore(group, compile("", group, stored))
	}
	return rules.(*acl.Rules)
}

// compile returns nil for an empty list. A list that this version cannot read keeps its clients out,
// because it may have been meant to restrict them.
func compile(user, group string, list *shoalpb.RuleList) *acl.Rules {
	if list.GetCount() == 0 {
		return nil
	}
	name := listName(user, group)
	specs, err := decodeRules(list)
	if err == nil {
		var rules *acl.Rules
		if rules, err = acl.Compile(name, specs); err == nil {
			return rules
		}
	}
	rules, _ := acl.Compile(name+" (unreadable)", []acl.Spec{{Deny: []string{"connect"}}})
	return rules
}

// decodeRules never returns nil without an error.
func decodeRules(list *shoalpb.RuleList) (specs []acl.Spec, err error) {
	specs = []acl.Spec{}
	if list.GetCount() > 0 {
		err = json.Unmarshal(list.Rules, &specs)
	}
	return specs, err
}

func listName(user, group string) string {
	switch {
	case user != "":
		return "user " + user
	case group != "":
		return "group " + group
	}
	return "everybody"
}
