package broker

import (
	"maps"
	"slices"
	"sync"

	"github.com/shoalmq/shoal/broker/session"
)

// This file finds the transient members of Shared Subscriptions that are behind, and takes their backlog for other members. The
// Cluster decides when, because it knows the members on other nodes.

// relievingCluster is a Cluster that calls SharesBehind and RelieveShare.
type relievingCluster interface {
	// MemberCrowded asks for a call of SharesBehind.
	MemberCrowded()
	// HasRoomElsewhere reports whether another node or a shard would keep a message of a Shared Subscription.
	HasRoomElsewhere(share string) bool
}

// laggards are the transient members that have a backlog or are behind. The zero value is empty. Safe for concurrent use.
type laggards struct {
	mu sync.Mutex
	of map[*subscriber]laggard
}

type laggard struct {
	session.MemberLag
	// shares are the member's Shared Subscriptions while it is behind.
	shares []string
}

func (x *laggards) set(c *subscriber, l laggard) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.of == nil {
		x.of = map[*subscriber]laggard{}
	}
	x.of[c] = l
}

func (x *laggards) remove(c *subscriber) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.of, c)
}

func (x *laggards) all() map[*subscriber]laggard {
	x.mu.Lock()
	defer x.mu.Unlock()
	return maps.Clone(x.of)
}

// memberLoad returns what a transient session has to do. Locked.
func (c *subscriber) memberLoad() session.MemberLoad {
	if c.outgoing == nil || c.phase.Load() != serving {
		return session.MemberLoad{}
	}
	s, limits := c.outgoing.session, c.accepted.bounds
	return session.MemberLoad{
		Unfinished: s.InFlight() + s.Queued(), Waiting: s.Queued(), Window: int(c.outgoing.window.Size()), Sent: s.SentHi(), Last: s.LastSeq(),
		HalfFull: !limits.QueueGrows && 2*s.Queued() >= limits.MaxQueuedMessages || 2*s.QueuedBytes() >= limits.MaxQueuedBytes,
	}
}

// noteLag is called when a message of a Shared Subscription was queued. It reports whether the member has become
// crowded. Locked.
func (c *subscriber) noteLag() (crowded bool) {
	out := c.outgoing
	if _, relieves := c.node.cluster.(relievingCluster); !relieves || out.session.Queued() == 0 {
		return false
	}
	if !out.lags {
		out.lags = true
		c.node.laggards.set(c, laggard{})
	}
	return c.memberLoad().IsCrowded()
}

// SharesBehind returns how many transient members are behind, by Shared Subscription. beat is for session.MemberLag. Only
// one goroutine may call it.
func (b *Broker) SharesBehind(beat bool) map[string]uint32 {
	behind := map[string]uint32{}
	for c, l := range b.laggards.all() {
		if !c.sampleLag(&l, beat) {
			continue
		}
		if !l.Behind {
			l.shares = nil
		} else if beat || l.shares == nil {
			l.shares = b.subs.SharesOf(c)
		}
		b.laggards.set(c, l)
		for _, share := range l.shares {
			behind[share]++
		}
	}
	return behind
}

// sampleLag updates l. It forgets a member that has caught up, and returns false then.
func (c *subscriber) sampleLag(l *laggard, beat bool) bool {
	c.io.Lock()
	defer c.io.Unlock()
	load := c.memberLoad()
	l.Sample(load, beat)
	if c.phase.Load() == serving && (l.Behind || load.Waiting > 0) {
		return true
	}
	c.forgetLag()
	c.node.laggards.remove(c) // SharesBehind may have added it after its end
	return false
}

// forgetLag removes c from the laggards. Locked.
func (c *subscriber) forgetLag() {
	if c.outgoing != nil && c.outgoing.lags {
		c.outgoing.lags = false
		c.node.laggards.remove(c)
	}
}

// RelieveShare gives up to limit waiting messages of a Shared Subscription to the Cluster, from members that are behind. It
// returns their number. Messages that other members have refused stay, because they could come back.
func (b *Broker) RelieveShare(share string, limit int) (moved int) {
	for c, l := range b.laggards.all() {
		if moved < limit && slices.Contains(l.shares, share) {
			c.withdraw(func(d *session.Delivery) bool {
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

// ShareClients returns the transient members of a Shared Subscription, nil if there are more than most.
func (b *Broker) ShareClients(share string, most int) []string { return b.subs.Clients(share, most) }
