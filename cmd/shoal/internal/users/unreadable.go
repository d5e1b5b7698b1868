package users

import (
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/admission"
	"github.com/shoalmq/shoal/broker/packet"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/directory"
)

// Unreadable finds the persistent sessions that nobody can empty: their user is gone, or may read none of their subscriptions.
// In doubt it finds nothing. It goes by the users and rules of one moment.
type Unreadable struct {
	Snapshot
	// names has all users that the cluster and the files have, by payer.
	names func() map[uint64]string
}

// NewUnreadable costs little. The first session whose last login is unknown costs a hash for each user.
func NewUnreadable(s Snapshot) *Unreadable {
	return &Unreadable{s, sync.OnceValue(func() map[uint64]string {
		names := map[uint64]string{}
		add := func(name string) bool {
			names[admission.UserPayer(name)] = name
			return true
		}
		s.Users.Each("", func(name string, _ directory.StoredUser) bool { return add(name) })
		for _, l := range s.service.Listeners {
			for _, p := range l.Chain {
				if p.Names != nil {
					p.Names(add)
				}
			}
		}
		return names
	})}
}

// Why returns why nobody can empty a session that is charged to payer, or "".
func (u *Unreadable) Why(s Subscriber, payer uint64) string {
	const isGone = "its user is removed"
	listeners := u.service.Listeners
	if isAnonymous := s.Listener != "" && s.User == ""; !isAnonymous && admission.UserPayer(s.User) != payer {
		s.Address, s.Listener = "", ""
		if s.User = u.names()[payer]; s.User == "" && (payer == 0 || slices.ContainsFunc(listeners, Listener.admitsUnlisted)) {
			return ""
		} else if s.User == "" {
			return isGone
		}
	}
	if s.User != "" && !slices.ContainsFunc(listeners, func(l Listener) bool { return len(l.partsFor(u.Users, s.User)) > 0 }) {
		return isGone
	}
	q, filters, ok := s.inOwnNames(u.Users)
	if !ok {
		return ""
	}
	rights := u.service.Permissions(u.Users, q)
	readsSome := func(p access.Permissions) bool {
		return p == nil || slices.ContainsFunc(filters, func(whole string) bool {
			_, filter, _, _ := topic.ParseShare(whole) // SUBSCRIBE has checked it
			filter, _ = throughHistory(filter)
			return p.Subscribe(filter, packet.QoS1, false)
		})
	}
	// Without the last login, a rule for the client's address or listener could be missed.
	if s.Listener == "" || len(rights) == 0 || len(s.Filters) == 0 || slices.ContainsFunc(rights, readsSome) {
		return ""
	}
	return "the access rules deny all its subscriptions"
}

// admitsUnlisted reports whether a client may connect whose user is in no list of this node.
func (l Listener) admitsUnlisted() bool {
	return l.AllowAnonymous || slices.ContainsFunc(l.Chain, func(p Part) bool { return p.admitsAnyName() })
}
