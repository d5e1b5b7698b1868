package admission

import (
	"cmp"

	"github.com/shoalmq/shoal/broker/access"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file applies the limits that the cluster stores for users. Where they have a value, it overrides that of the Config.
// A change of them also reaches the clients that are connected. Of a change of the Config, only the rates do.

// Store has these limits. It is safe for concurrent use, and does not block.
type Store interface {
	// Revision changes whenever Of may return something else for a connected client. It is 0 while there have been no limits.
	Revision() uint64
	// Of returns the limits of a client with a user name, nil for none.
	Of(who *access.Identity) *Stored
}

// Stored are the stored limits of one client. They are read only.
type Stored struct {
	// Limits are the same if Text is.
	Limits *UserLimits
	Text   string
	// Group is empty if they are the user's own.
	Group string
	// LoginGroup is as in shoalpb.ConfiguredLimits.
	LoginGroup string
}

// equal takes nil for none.
func (s *Stored) equal(other *Stored) bool {
	return s == other || s != nil && other != nil && s.Text == other.Text && s.Group == other.Group && s.LoginGroup == other.LoginGroup
}

func (s *Stored) limits() *UserLimits {
	if s == nil {
		return nil
	}
	return s.Limits
}

// applyTo returns the limits of a durable session's queue with s, which may be nil, in place of former stored ones.
func (s *Stored) applyTo(queue *shoalpb.QueueLimits) *shoalpb.QueueLimits {
	if s == nil {
		return queue.WithStored(nil, "")
	}
	return queue.WithStored(s.Limits.QueueLimits(), s.LoginGroup)
}

// storedOf takes nil for an anonymous client.
func (u *users) storedOf(who *access.Identity) *Stored {
	if u.store == nil || who == nil || who.Username == "" {
		return nil
	}
	return u.store.Of(who)
}

// StoredRevision returns Store.Revision.
func (a *Control) StoredRevision() uint64 {
	if a.users.store == nil {
		return 0
	}
	return a.users.store.Revision()
}

// QueueLimits returns the part of l that the shard of a durable session enforces, nil for none.
func (l *UserLimits) QueueLimits() *shoalpb.QueueLimits { return l.Each.withQueueLimits().Queue }

// overriddenBy returns l with the values that stored has. Both may be nil.
func (l *UserLimits) overriddenBy(stored *UserLimits) *UserLimits {
	if l == nil || stored == nil {
		return cmp.Or(l, stored)
	}
	return &UserLimits{
		MaxConnections: cmp.Or(stored.MaxConnections, l.MaxConnections), MaxSessions: cmp.Or(stored.MaxSessions, l.MaxSessions),
		PublishRate: cmp.Or(stored.PublishRate, l.PublishRate), PublishBytesRate: cmp.Or(stored.PublishBytesRate, l.PublishBytesRate),
		Each: l.Each.overriddenBy(&stored.Each),
	}
}

// forUser returns l, the limits of a listener's clients, for a user. Both arguments may be nil.
func (l *Limits) forUser(configured *UserLimits, stored *Stored) *Limits {
	if configured != nil {
		l = l.overriddenBy(&configured.Each).withQueueLimits()
	}
	if stored == nil {
		return l
	}
	out := l.overriddenBy(&stored.Limits.Each)
	out.Queue = stored.applyTo(l.Queue)
	return &out
}

// Backlog describes the queue of a connection for Renew.
type Backlog struct {
	IsDurable bool
	// Messages and Bytes are what a transient session has queued.
	Messages, Bytes int
}

// Renew returns the Bounds of a connection with the limits that the cluster stores now, and the present rates. They take the
// place of b in Leave. It refuses nobody.
//
// The limits that CONNACK has announced stay. So do those of a transient session's queue if the new ones would drop its
// messages, because the operator was not told of these.
func (a *Control) Renew(b *Bounds, l *Listener, client string, who *access.Identity, q Backlog) *Bounds {
	stored := a.users.storedOf(who)
	isSameStored := stored.equal(b.stored)
	if isSameStored && b.ofAll == l.Bounds().ofAll && b.configured == a.Config().OfUser(who) {
		return b
	}
	renewed := *a.users.enterWith(who, stored, client, l, false)
	a.users.leave(b, client)
	renewed.place = b.place

	limits := *renewed.Limits
	renewed.publishes = b.publishes.withRates(limits.PublishRate, limits.PublishBytesRate)
	renewed.requests = b.requests.withRates(limits.RequestRate, 0)
	if isSameStored {
		kept := *b.Limits
		kept.PublishRate, kept.PublishBytesRate, kept.RequestRate = limits.PublishRate, limits.PublishBytesRate, limits.RequestRate
		kept.Disconnect, kept.Pause = limits.Disconnect, limits.Pause
		if renewed.Limits = b.Limits; kept != *b.Limits { // many connections share the former ones
			renewed.Limits = new(kept)
		}
		return &renewed
	}
	renewed.Limits = &limits
	limits.MaxPacketBytes, limits.NoTopicAliases = b.MaxPacketBytes, b.NoTopicAliases
	limits.MaxKeepAlive, limits.MaxSessionExpiry = b.MaxKeepAlive, b.MaxSessionExpiry
	limits.MaxInFlight, limits.WindowGrows = b.MaxInFlight, b.WindowGrows
	limits.ReceiveMaximum, limits.ExcessWaits = b.ReceiveMaximum, b.ExcessWaits
	if q.IsDurable { // as its shard does
		limits.Queue = stored.applyTo(b.Queue)
		return &renewed
	}
	limits.Queue = b.Queue // only its policy applies, under which publishers may be waiting
	if q.Messages >= limits.MaxQueuedMessages && (b.MessagesUnset || limits.MaxQueuedMessages < b.MaxQueuedMessages) {
		limits.MaxQueuedMessages, limits.MessagesUnset = b.MaxQueuedMessages, b.MessagesUnset
	}
	if q.Bytes >= limits.MaxQueuedBytes && (b.BytesUnset || limits.MaxQueuedBytes < b.MaxQueuedBytes) {
		limits.MaxQueuedBytes, limits.BytesUnset = b.MaxQueuedBytes, b.BytesUnset
	}
	return &renewed
}
