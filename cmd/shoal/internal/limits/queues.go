package limits

import (
	"slices"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file finds the stored limits of a queue, which knows only a hash of its user: its payer.

// owner names a user or a group.
type owner struct{ user, group string }

// state has the limits, and what decides who gets them, after changes that are not made yet.
type state struct {
	limits map[owner]*shoalpb.StoredLimits
	users  *directory.Users
	// changed has the users that replace those of users. It has nil for a removed one.
	changed map[string]*shoalpb.User
}

func stateAfter(all *directory.Users, changes []*shoalpb.UserChange) *state {
	s := &state{map[owner]*shoalpb.StoredLimits{}, all, map[string]*shoalpb.User{}}
	all.EachLimits(func(l *shoalpb.StoredLimits) bool {
		s.limits[owner{l.User, l.Group}] = l
		return true
	})
	for _, c := range changes {
		switch l := c.Limits; {
		case l != nil && l.Definition == "":
			delete(s.limits, owner{l.User, l.Group})
		case l != nil:
			s.limits[owner{l.User, l.Group}] = l
		case c.User.GetRemoved():
			s.changed[c.Name] = nil
		case c.Name != "":
			s.changed[c.Name] = c.User
		}
	}
	return s
}

func (s *state) find(user, group string) *shoalpb.StoredLimits { return s.limits[owner{user, group}] }

// eachMember calls f with at least the users that are in one of some groups.
func (s *state) eachMember(groups []string, f func(name string, u *shoalpb.User)) {
	const fewGroups = 8 // with more, it is faster to decode every user
	if len(groups) == 0 {
		return
	}
	s.users.Each("", func(name string, stored directory.StoredUser) bool {
		if _, isChanged := s.changed[name]; !isChanged && (len(groups) > fewGroups || slices.ContainsFunc(groups, stored.MayBeIn)) {
			f(name, stored.Decode())
		}
		return true
	})
	for name, u := range s.changed {
		f(name, u)
	}
}

// source says which limits a queue gets, and why.
type source struct {
	// limits is nil if they say nothing of queues. Equal ones share one value.
	limits *shoalpb.QueueLimits
	// user is empty if it is not known, and group if the limits are the user's own.
	owner
}

// queueTable has the sources of all queues that stored limits concern. It is immutable.
type queueTable struct {
	byPayer map[uint64]source
	byGroup map[string]source
}

// queuesAfter returns the table after some changes. It visits all users only if a group has limits for queues.
func queuesAfter(all *directory.Users, changes []*shoalpb.UserChange) *queueTable {
	s, t := stateAfter(all, changes), &queueTable{map[uint64]source{}, map[string]source{}}
	byDefinition := map[string]*shoalpb.QueueLimits{}
	var groups []string // those with limits for queues
	for o, l := range s.limits {
		queue, isKnown := byDefinition[l.Definition]
		if !isKnown {
			queue = OfUser(decode(l.Definition)).QueueLimits()
			byDefinition[l.Definition] = queue
		}
		if o.group == "" {
			t.byPayer[admission.UserPayer(o.user)] = source{queue, o}
		} else if t.byGroup[o.group] = (source{queue, o}); queue != nil {
			groups = append(groups, o.group)
		}
	}
	s.eachMember(groups, func(name string, u *shoalpb.User) {
		if l := ofUser(s.find, name, u.GetGroups()); l.GetGroup() != "" && byDefinition[l.Definition] != nil {
			t.byPayer[admission.UserPayer(name)] = source{byDefinition[l.Definition], owner{name, l.Group}}
		}
	})
	return t
}

// source takes the arguments of shoalpb.StoredQueueLimits.
func (t *queueTable) source(payer uint64, loginGroup string) source {
	if s, has := t.byPayer[payer]; has {
		return s
	}
	return t.byGroup[loginGroup]
}

// limits is a shoalpb.StoredQueueLimits.
func (t *queueTable) limits(payer uint64, loginGroup string) (*shoalpb.QueueLimits, string) {
	return t.source(payer, loginGroup).limits, t.byGroup[loginGroup].group
}
