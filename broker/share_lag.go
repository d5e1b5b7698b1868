package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/session"
)

// This file finds the transient members of Shared Subscriptions that are behind, and moves their
// backlog to other members. The Cluster decides when, because it knows the members on other nodes.

// shareBalancer is a Cluster that calls SharesBehind and RelieveShare.
type shareBalancer interface {
	// MemberCrowded asks for a call of SharesBehind.
	MemberCrowded()
	// HasRoomElsewhere reports whether another node or a shard would keep a message of a Shared
	// Subscription.
	HasRoomElsewhere(share string) bool
}

// laggingMembers are the transient members that have a backlog or are behind. The zero value is
// empty. Safe for concurrent use.
type laggingMembers struct {
	mu      sync.Mutex
	members map[*conn]laggingMember
}

type laggingMember struct {
	lag session.MemberLag
	// shares are the member's Shared Subscriptions while it is behind.
	shares []string
}

func (x *laggingMembers) set(c *conn, l laggingMember) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.members == nil {
		x.members = map[*conn]laggingMember{}
	}
	x.members[c] = l
}

func (x *laggingMembers) remove(c *conn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.members, c)
}

func (x *laggingMembers) all() map[*conn]laggingMember {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.members)
}

// memberLoad returns the unfinished work of a transient session. Locked.
func (c *conn) memberLoad() session.MemberLoad {
	if c.outgoing == nil || c.phase.Load() != phaseServing {
		return session.MemberLoad{}
	}
	s, limits := c.outgoing.session, c.accepted.bounds
	return session.MemberLoad{
		Unfinished: s.InFlight() + s.Queued(), Waiting: s.Queued(), Window: int(c.outgoing.window.Size()), Sent: s.SentHi(), Last: s.LastSeq(),
		HalfFull: !limits.QueueGrows && 2*s.Queued() >= limits.MaxQueuedMessages || 2*s.QueuedBytes() >= limits.MaxQueuedBytes,
	}
}

// trackLag is called when a message of a Shared Subscription was queued. It reports whether the
// member has become crowded. Locked.
func (c *conn) trackLag() (crowded bool) {
	out := c.outgoing
	if _, balances := c.broker.cluster.(shareBalancer); !balances || out.session.Queued() == 0 {
		return false
	}
	if !out.isLagging {
		out.isLagging = true
		c.broker.lagging.set(c, laggingMember{})
	}
	return c.memberLoad().IsCrowded()
}

// SharesBehind returns how many transient members are behind, by Shared Subscription. beat is for
// session.MemberLag. Only one goroutine may call it.
func (b *Broker) SharesBehind(beat bool) map[string]uint32 {
	behind := map[string]uint32{}
	for c, l := range b.lagging.all() {
		if !c.sampleLag(&l, beat) {
			continue
		}
		if !l.lag.Behind {
			l.shares = nil
		} else if beat || l.shares == nil {
			l.shares = b.subs.SharesOf(c)
		}
		b.lagging.set(c, l)
		for _, share := range l.shares {
			behind[share]++
		}
	}
	return behind
}

// sampleLag updates l. It forgets a member that has caught up, and returns false then.
func (c *conn) sampleLag(l *laggingMember, beat bool) bool {
	c.io.Lock()
	defer c.io.Unlock()
	load := c.memberLoad()
	l.lag.Sample(load, beat)
	if c.phase.Load() == phaseServing && (l.lag.Behind || load.Waiting > 0) {
		return true
	}
	c.untrackLag()
	c.broker.lagging.remove(c) // SharesBehind may have added it after its end
	return false
}

// untrackLag removes c from Broker.lagging. Locked.
func (c *conn) untrackLag() {
	if c.outgoing != nil && c.outgoing.isLagging {
		c.outgoing.isLagging = false
		c.broker.lagging.remove(c)
	}
}

// RelieveShare gives up to limit waiting messages of a Shared Subscription to the Cluster, from
// members that are behind. It returns their number. Messages that other members have refused stay,
// because they could come back.
func (b *Broker) RelieveShare(share string, limit int) (moved int) {
	for c, l := range b.lagging.all() {
		if moved < limit && slices.Contains(l.shares, share) {
			c.withdrawShared(func(d *session.Delivery) bool {
				if moved == limit || d.Share != share || d.Refused {
					return false
				}
				moved++
				return true
			})
		}
	}
	return moved
}

// ShareClients returns the transient members of a Shared Subscription, nil if there are more than
// limit.
func (b *Broker) ShareClients(share string, limit int) []string { return b.subs.Clients(share, limit) }
