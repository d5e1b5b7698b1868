package broker

import (
	"hash/maphash"
	"slices"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
)

// This file gives the unsent messages of a client that unsubscribes from a Shared Subscription to other members.

// maxLeftShares bounds leftShares. A client gets the late messages of those that are forgotten.
const maxLeftShares = 256

var leftSharesSeed = maphash.MakeSeed()

// leftShares has hashes of the Shared Subscriptions that a client has left last. Their messages may still be on
// the way to the connection.
type leftShares []uint64

func (l leftShares) has(share string) bool {
	return len(l) > 0 && share != "" && slices.Contains(l, maphash.String(leftSharesSeed, share))
}

func (l *leftShares) add(share string) {
	if len(*l) == maxLeftShares {
		*l = slices.Delete(*l, 0, 1)
	}
	*l = append(*l, maphash.String(leftSharesSeed, share))
}

func (l *leftShares) remove(share string) {
	hash := maphash.String(leftSharesSeed, share)
	*l = slices.DeleteFunc(*l, func(h uint64) bool { return h == hash })
}

// joinShare must be called before the client gets a subscription.
func (c *conn) joinShare(filter string) {
	if !subscriptions.IsShared(filter) {
		return
	}
	c.io.Lock()
	defer c.io.Unlock()
	if c.outgoing != nil {
		c.outgoing.left.remove(filter)
	}
}

// leaveShare must be called when a subscription was removed, before UNSUBACK.
func (c *conn) leaveShare(filter string) {
	if !subscriptions.IsShared(filter) {
		return
	}
	c.io.Lock()
	if c.phase.Load() == phaseServing {
		c.ensureOutgoing().left.add(filter)
		c.returnLeftEntries()
	}
	c.unlockAndReport()
	c.withdrawShared(func(d *session.Delivery) bool { return d.Share == filter })
}

// returnLeftEntries gives a durable session's entries of the Shared Subscriptions that it has left back to its shard,
// unless this connection or an earlier one may have sent them. The shard cannot know which these are. Locked.
func (c *conn) returnLeftEntries() {
	out := c.outgoing
	if len(out.left) == 0 || !c.accepted.durable {
		return
	}
	if l := c.queueLink(); l == nil || !l.CountsDiscards() { // an older shard takes them for refused, and may drop them
		return
	}
	for _, d := range out.session.Withdraw(func(d *session.Delivery) bool { return d.Seq > c.accepted.sentHi && out.left.has(d.Share) }) {
		delete(out.deadlines, d.Seq)
		c.broker.metrics.matched.Add(1)
		c.passToOtherMember(d)
	}
}
