package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/session"
)

// This file finds the transient members of Shared Subscriptions that are behind, and moves their
// backlog to other members. The Cluster decides when, because it knows the members on other nodes.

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

// trackLag is called when a message of a Shared Subscription was queued. It reports whether the
// member has become crowded. Locked.
func (c *conn) trackLag(load session.MemberLoad) (crowded bool) {
	if !c.isLagging {
		c.isLagging = true
		c.broker.lagging.set(c, laggingMember{})
	}
	return load.IsCrowded()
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
	defer c.unlock()
	load := c.turn().MemberLoad()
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
	if c.isLagging {
		c.isLagging = false
		c.broker.lagging.remove(c)
	}
}

// RelieveShare gives up to limit waiting messages of a Shared Subscription to the Cluster, from
// members that are behind. It returns their number. Messages that other members have refused stay,
// because they could come back.
func (b *Broker) RelieveShare(share string, limit int) (moved int) {
	for c, l := range b.lagging.all() {
		if moved < limit && slices.Contains(l.shares, share) {
			c.io.Lock()
			moved += c.turn().Relieve(share, limit-moved)
			c.unlock()
		}
	}
	return moved
}

// ShareClients returns the transient members of a Shared Subscription, nil if there are more than
// limit.
func (b *Broker) ShareClients(share string, limit int) []string { return b.subs.Clients(share, limit) }
