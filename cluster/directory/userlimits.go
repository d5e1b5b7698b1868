package directory

import (
	"errors"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the limits of users and groups. They change with ChangeUsers, like connectors.

// limitsItem is an item of Users.limits.
type limitsItem struct {
	key    string // see limitsKey
	limits *shoalpb.StoredLimits
}

// limitsKey orders the limits of groups before those of users.
func limitsKey(user, group string) string {
	if group != "" {
		return "g/" + group
	}
	return "u/" + user
}

// LimitsRevision changes when limits do, or the groups of an existing user. It is 0 if there have been no limits since
// this process began. Other nodes may have another number for the same state.
func (u *Users) LimitsRevision() uint64 { return u.limitsRevision }

// HasLimits reports whether any user or group has limits.
func (u *Users) HasLimits() bool { return u.limits.Len() > 0 }

// Limits returns those of a user or of a group, nil for none. They are read only.
func (u *Users) Limits(user, group string) *shoalpb.StoredLimits {
	item, _ := u.limits.Get(limitsItem{key: limitsKey(user, group)})
	return item.limits
}

// EachLimits calls f with the limits of all groups and then of all users, by name, until f returns false. They are read only.
func (u *Users) EachLimits(f func(*shoalpb.StoredLimits) bool) {
	u.limits.Ascend(func(item limitsItem) bool { return f(item.limits) })
}

func isValidLimits(l *shoalpb.StoredLimits) bool {
	return (l.User == "") != (l.Group == "") && len(limitsKey(l.User, l.Group)) <= maxKeyBytes
}

// setLimits adds, replaces or removes limits, and returns their key.
func (u *Users) setLimits(l *shoalpb.StoredLimits) (key string) {
	item := limitsItem{limitsKey(l.User, l.Group), l}
	if old, had := u.limits.Delete(item); had {
		u.bytes -= old.limits.SizeVT() + limitsOverheadBytes
	}
	if l.Definition != "" {
		u.limits.ReplaceOrInsert(item)
		u.bytes += l.SizeVT() + limitsOverheadBytes
	}
	return item.key
}

// limitsOverheadBytes is the memory of a limitsItem and its message, without their texts.
const limitsOverheadBytes = 160

func (t *userTable) changeLimits(l *shoalpb.StoredLimits) {
	u := &t.working
	t.dirtyLimits.add(u.setLimits(l))
	u.rulesRevision, u.limitsRevision = u.revision, u.revision
}

// noteGroups must precede the change of an existing user, who may get the limits of another group.
func (u *Users) noteGroups(old StoredUser, now *shoalpb.User) {
	if u.HasLimits() && !slices.Equal(old.Decode().GetGroups(), now.GetGroups()) {
		u.limitsRevision = u.revision
	}
}

func (u *Users) limitsRow(key string) row {
	r := row{bucket: bucketLimits, key: []byte(key)}
	if item, found := u.limits.Get(limitsItem{key: key}); found {
		r.value = encode(&shoalpb.LimitsRow{Format: rowFormat, Limits: item.limits})
	}
	return r
}

func (t *userTable) loadLimits(_, v []byte) error {
	var r shoalpb.LimitsRow
	if err := decode(v, &r); err != nil {
		return err
	}
	if r.Limits == nil {
		return errors.New("the row has no limits")
	}
	t.working.setLimits(r.Limits)
	return nil
}
