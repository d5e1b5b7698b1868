package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file finds the subscribers that are starved: their backlog grows, although they could take more.

// backlogs is what slowdowns knows of a subscriber whose backlog it follows. Its goroutine owns it.
type backlogs struct {
	// inShard counts the entries of a durable session, here the bytes that wait on this node.
	inShard, here flowcontrol.Lag
	// filters cover the subscriptions of a transient session, as they were at filtersAt.
	filters   []string
	filtersAt time.Duration
}

// shardBacklog is what a durable session's shard has said last about its backlog. Locked.
type shardBacklog struct {
	*shoalpb.Backlog
	at      time.Duration // by metrics.clock
	filters []string      // from flowcontrol.Cover
	// old is the backlog with which the client came, until slowdowns has taken it.
	old int
}

// noteShardBacklog records what comes with the last of some entries from the shard. first: they are the first ones of the
// connection. Locked.
func (c *subscriber) noteShardBacklog(last *session.Delivery, first bool, now time.Duration) {
	out, b := c.outgoing, last.Backlog
	last.Backlog = nil
	if b == nil {
		if out.inShard != nil {
			out.inShard.Backlog = nil
		}
		return
	}
	if out.inShard == nil {
		out.inShard = new(shardBacklog)
	}
	if first {
		out.inShard.old = int(b.Waiting) + out.session.Queued()
	}
	if out.inShard.Backlog, out.inShard.at = b, now; len(b.Filters) > 0 {
		out.inShard.filters, b.Filters = flowcontrol.Cover(b.Filters), nil
	}
	if first || int(b.Waiting) > min(burstMessages, int(b.Room)/3)/2 {
		c.follow()
	}
}

// noteBacklog is called when something was added to the output or to the queue of a transient session. Locked.
func (c *subscriber) noteBacklog() {
	if !c.followed && !c.accepted.durable {
		if b := c.backlogHere(); b.Waiting > min(b.Burst, b.Room/3)/2 || c.isBlocking() {
			c.follow()
		}
	}
}

// follow makes sure that slowdowns follows the backlog. Locked.
func (c *subscriber) follow() {
	if !c.followed {
		c.followed = true
		c.node.slowdowns.follow(c)
	}
}

// backlogHere returns the bytes that wait for a transient session. Locked.
func (c *subscriber) backlogHere() flowcontrol.Backlog {
	b := flowcontrol.Backlog{Waiting: c.io.Pending(), Room: c.node.burstBytes() - c.io.Pending(), Burst: c.node.burstBytes() / burstPart}
	if c.outgoing == nil || c.outgoing.session.Queued() == 0 {
		return b
	}
	s, limits := c.outgoing.session, c.accepted.bounds
	queued := s.QueuedBytes() + s.Queued()*messageBytes
	b.Waiting += queued
	if b.Room = c.node.burstBytes() - s.Bytes(); !limits.QueueGrows {
		b.Room = min((limits.MaxQueuedMessages-s.Queued())*(queued/s.Queued()), limits.MaxQueuedBytes-s.QueuedBytes())
	}
	return b
}

// waitsForBroker reports whether the client could take more: it has room in its socket and in its window. A very fast
// client counts too, because it has no room at most moments of a flood. Locked.
func (c *subscriber) waitsForBroker(now time.Duration) bool {
	out := c.outgoing
	if out != nil && out.window.IsFast(now) {
		return true
	}
	if stuck := c.io.Stuck.Load(); stuck != 0 && time.Since(transport.At(stuck)) > writeTime {
		return false
	}
	return out == nil || out.session.Queued() == 0 || out.session.Owed() < int(out.window.Size())
}

// starvedAmong returns the subscribers that are starved now, and forgets those without a backlog.
func starvedAmong(followed map[*subscriber]*backlogs, now time.Duration) (starved []flowcontrol.Subscriber) {
	for c, b := range followed {
		s, behind := c.sample(b, now)
		if !behind {
			delete(followed, c)
		}
		if s == nil {
			continue
		}
		if !c.accepted.durable {
			s.Filters = b.transientFilters(c, now)
		}
		starved = append(starved, *s)
	}
	return starved
}

// sample looks at the backlog, and returns nil unless publishers have to wait. Of a transient session it leaves out the
// filters. If the backlog is gone, behind is false, and the caller must forget c.
func (c *subscriber) sample(b *backlogs, now time.Duration) (_ *flowcontrol.Subscriber, behind bool) {
	c.io.Lock()
	defer c.io.Unlock()
	s, starved := flowcontrol.Subscriber{Client: c.accepted.client, Payer: c.accepted.payer}, false
	switch out := c.outgoing; {
	case c.phase.Load() != serving:
	case !c.accepted.durable:
		here := c.backlogHere()
		starved, behind = b.here.IsStarved(here, c.waitsForBroker(now), now), here.Waiting > 0
		s.Blocks = c.isBlocking()
	case out.inShard.Backlog != nil:
		said, owed := out.inShard, out.session.Owed()+out.session.Queued()+len(out.replayed)+len(out.held)
		if said.old > 0 {
			b.inShard.Begin(said.old, now)
			said.old = 0
		}
		// A client that has most of what its shard may send holds the rest up itself. And what the shard has said long ago
		// may not be true any more.
		waits := c.waitsForBroker(now) && 2*owed <= int(said.Sendable) && now-said.at < backlogLasts
		inShard := flowcontrol.Backlog{Waiting: int(said.Waiting) + out.session.Queued(), Room: int(said.Room), Burst: burstMessages}
		starved, s.Filters, behind = b.inShard.IsStarved(inShard, waits, now), said.filters, true
	}
	if c.followed = behind; !starved && !s.Blocks {
		return nil, behind
	}
	return &s, behind
}

// transientFilters returns filters that cover the subscriptions of a transient session.
func (b *backlogs) transientFilters(c *subscriber, now time.Duration) []string {
	if b.filters == nil || now-b.filtersAt > time.Second {
		list, _ := c.node.subs.List(c, "")
		filters := make([]string, len(list))
		for i, s := range list {
			filters[i] = s.Filter
		}
		b.filters, b.filtersAt = flowcontrol.Cover(filters), now
	}
	return b.filters
}
