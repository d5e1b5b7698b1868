package report

import (
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
)

// InTenant returns a session with the names of a tenant. ok is false for that of somebody else. What it has not read of a history
// does not count, because that includes the messages of others.
func (s *Session) InTenant(ns *topic.Namespace) (own Session, ok bool) {
	own = *s
	own.Queued, own.QueuedBytes, own.unread, own.unreadBytes = s.Queued-s.unread, s.QueuedBytes-s.unreadBytes, 0, 0
	own.Client, ok = ns.UnmountClient(s.Client)
	return own, ok
}

// InTenant returns a subscription with the names of a tenant. ok is false for that of somebody else.
func (s *Subscription) InTenant(ns *topic.Namespace) (own Subscription, ok bool) {
	own = *s
	own.HistoryFilter, _ = ns.Unmount(s.HistoryFilter)
	if own.Client, ok = ns.UnmountClient(s.Client); ok {
		own.Filter, ok = ns.UnmountFilter(s.Filter)
	}
	return own, ok
}

// InTenant returns the details with the names of a tenant, or nil for those of somebody else. d may be nil.
func (d *SessionDetails) InTenant(ns *topic.Namespace) *SessionDetails {
	if d == nil {
		return nil
	}
	s, ok := d.Session.InTenant(ns)
	if !ok {
		return nil
	}
	own := *d
	own.Session, own.Filters = s, []Subscription{}
	for _, x := range d.Filters {
		if x, ok := x.InTenant(ns); ok {
			own.Filters = append(own.Filters, x)
		}
	}
	slices.SortFunc(own.Filters, func(a, b Subscription) int { return strings.Compare(a.Filter, b.Filter) })
	if c := d.Connection; c != nil && c.Unknown != "" { // an error may have the address of a node
		own.Connection = &Connection{Unknown: "its node does not confirm the connection"}
	}
	return &own
}
