package limits

import (
	"cmp"

	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file says which limits a queue gets from the node's configuration when its client connects again. They change with
// the groups of its user.

// entryOf returns a user's own entry in a configuration, or else that of its first group that has one. It returns nil for none.
func entryOf(file *config.Limits, name string, groups []string) (entry *config.UserLimits, group string) {
	if l, has := file.Users[name]; has {
		return &l, ""
	}
	for _, group := range groups {
		if l, has := file.Groups[group]; has {
			return &l, group
		}
	}
	return nil, ""
}

// configured has what a configuration says of queues. All its limits may be nil.
type configured struct {
	file *config.Limits
	// groups are those with limits for queues.
	groups []string
	// ofListeners has, for each listener, the limits of a user without an entry.
	ofListeners []*shoalpb.QueueLimits
}

func newConfigured(c *config.Config) *configured {
	over := func(base *shoalpb.QueueLimits, l *config.ClientLimits) *shoalpb.QueueLimits {
		return cmp.Or(queueOf(l, base), base)
	}
	ofNode := &shoalpb.QueueLimits{Messages: uint64(c.MaxQueuedMessages), Bytes: uint64(c.MaxQueuedBytes), Policy: QueuePolicies[c.QueueOverflow]}
	f := &configured{file: &c.Limits}
	for i := range c.AllListeners {
		f.ofListeners = append(f.ofListeners, over(over(ofNode, &c.Limits.Client), &c.AllListeners[i].Limits.Client))
	}
	for group, l := range c.Limits.Groups {
		if queueOf(&l.Client, nil) != nil {
			f.groups = append(f.groups, group)
		}
	}
	return f
}

// member has the queue limits in the entry of a user, before and after some changes.
type member struct {
	name          string
	before, after *shoalpb.QueueLimits
}

func (m member) moves() bool { return !isSameQueue(m.before, m.after) }

func isSameQueue(a, b *shoalpb.QueueLimits) bool {
	return a.GetMessages() == b.GetMessages() && a.GetBytes() == b.GetBytes() && a.GetPolicy() == b.GetPolicy()
}

// member describes a user whose record becomes u.
func (f *configured) member(all *directory.Users, name string, u *shoalpb.User) member {
	of := func(u *shoalpb.User) *shoalpb.QueueLimits {
		if entry, _ := entryOf(f.file, name, u.GetGroups()); entry != nil {
			return queueOf(&entry.Client, nil)
		}
		return nil
	}
	before := of(all.Find(name).Decode())
	if u == nil || u.Removed { // it does not connect again
		return member{name, before, before}
	}
	return member{name, before, of(u)}
}

// moved returns the users whose entries say something else of queues after some changes.
func (f *configured) moved(all *directory.Users, changes []*shoalpb.UserChange) (list []member) {
	if len(f.groups) == 0 {
		return nil
	}
	for _, c := range changes {
		if c.Name == "" {
			continue
		}
		if m := f.member(all, c.Name, c.User); m.moves() {
			list = append(list, m)
		}
	}
	return list
}

// members returns, by their payers, at least the users that are in a group with limits for queues before or after some changes.
func (f *configured) members(all *directory.Users, changes []*shoalpb.UserChange) map[uint64]member {
	byPayer := map[uint64]member{}
	stateAfter(all, changes).eachMember(f.groups, func(name string, u *shoalpb.User) {
		byPayer[admission.UserPayer(name)] = f.member(all, name, u)
	})
	return byPayer
}

// atConnect returns the configured limits that a session of m would get at its next connect, without the changes and with them.
// has are those of its last connect. A session does not know its listener, so after has an item for each.
func (f *configured) atConnect(m member, has *shoalpb.QueueLimits) (before *shoalpb.QueueLimits, after []*shoalpb.QueueLimits) {
	for _, l := range f.ofListeners {
		after = append(after, &shoalpb.QueueLimits{
			Messages: nextValue((*shoalpb.QueueLimits).GetMessages, m, has, l),
			Bytes:    nextValue((*shoalpb.QueueLimits).GetBytes, m, has, l),
			Policy:   nextValue((*shoalpb.QueueLimits).GetPolicy, m, has, l),
		})
	}
	return &shoalpb.QueueLimits{
		Messages: cmp.Or(m.before.GetMessages(), has.GetMessages()), Bytes: cmp.Or(m.before.GetBytes(), has.GetBytes()),
		Policy: cmp.Or(m.before.GetPolicy(), has.GetPolicy()),
	}, after
}

// nextValue returns one value of the limits after the changes. Unless the former entry has hidden the value of the session's
// listener, the session has that one.
func nextValue[T comparable](get func(*shoalpb.QueueLimits) T, m member, has, ofListener *shoalpb.QueueLimits) T {
	var none T
	if get(m.before) == none {
		return cmp.Or(get(m.after), get(has))
	}
	return cmp.Or(get(m.after), get(ofListener))
}
