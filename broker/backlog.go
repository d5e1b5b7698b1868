package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/transport"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file finds the subscribers that are starved: their backlog grows, although they could take
// more.

// backlogTracker follows the backlog of one subscriber. The goroutine in slowdowns.run owns it.
type backlogTracker struct {
	// inShard counts the entries of a durable session, local the bytes that wait on this node.
	inShard, local flowcontrol.Lag
	// filters cover the subscriptions of a transient session, as they were at filtersAt.
	filters   []string
	filtersAt time.Duration
}

// shardBacklog is the last report of a durable session's shard about its backlog. The connection's
// lock guards it.
type shardBacklog struct {
	report  *shoalpb.Backlog
	at      time.Duration // time on metrics.clock
	filters []string      // the result of flowcontrol.Cover
	// initial is the backlog that the session had when the client connected. sampleBacklog clears
	// it.
	initial int
}

// recordShardBacklog records the report in the last entry of a batch from the shard. first says
// that it is the first batch of the connection. Locked.
func (c *conn) recordShardBacklog(last *session.Delivery, first bool, now time.Duration) {
	out, b := c.outgoing, last.Backlog
	last.Backlog = nil
	if b == nil {
		if out.shardBacklog != nil {
			out.shardBacklog.report = nil
		}
		return
	}
	if out.shardBacklog == nil {
		out.shardBacklog = new(shardBacklog)
	}
	if first {
		out.shardBacklog.initial = int(b.Waiting) + out.session.Queued()
	}
	if out.shardBacklog.report, out.shardBacklog.at = b, now; len(b.Filters) > 0 {
		out.shardBacklog.filters, b.Filters = flowcontrol.Cover(b.Filters), nil
	}
	if first || int(b.Waiting) > min(backlogBurstMessages, int(b.Room)/3)/2 {
		c.trackBacklog()
	}
}

// checkBacklog starts to track the backlog of a transient session if it has become large. It is
// called after the output or the queue has grown. Locked.
func (c *conn) checkBacklog() {
	if !c.backlogTracked && !c.accepted.durable {
		if b := c.localBacklog(); b.Waiting > min(b.Burst, b.Room/3)/2 || c.isBlocking() {
			c.trackBacklog()
		}
	}
}

// trackBacklog makes sure that slowdowns tracks the backlog. Locked.
func (c *conn) trackBacklog() {
	if !c.backlogTracked {
		c.backlogTracked = true
		c.broker.slowdowns.track(c)
	}
}

// localBacklog returns the bytes that wait for a transient session. Locked.
func (c *conn) localBacklog() flowcontrol.Backlog {
	b := flowcontrol.Backlog{Waiting: c.io.Pending(), Room: c.broker.burstBytes() - c.io.Pending(), Burst: c.broker.burstBytes() / backlogBurstDivisor}
	if c.outgoing == nil || c.outgoing.session.Queued() == 0 {
		return b
	}
	s, limits := c.outgoing.session, c.accepted.bounds
	queued := s.QueuedBytes() + s.Queued()*messageOverheadBytes
	b.Waiting += queued
	if b.Room = c.broker.burstBytes() - s.Bytes(); !limits.QueueGrows {
		b.Room = min((limits.MaxQueuedMessages-s.Queued())*(queued/s.Queued()), limits.MaxQueuedBytes-s.QueuedBytes())
	}
	return b
}

// waitsForBroker reports whether the client could take more: it has room in its socket and in its
// window. A very fast client counts too, because it has no room at most moments of a flood. Locked.
func (c *conn) waitsForBroker(now time.Duration) bool {
	out := c.outgoing
	if out != nil && out.hold != nil {
		return false
	}
	if out != nil && out.window.IsFast(now) {
		return true
	}
	if stuck := c.io.Stuck.Load(); stuck != 0 && time.Since(transport.At(stuck)) > maxHealthyWriteTime {
		return false
	}
	return out == nil || out.session.Queued() == 0 || out.session.Owed() < int(out.window.Size())
}

// findStarved returns the subscribers that are starved now, and forgets those without a backlog.
func findStarved(tracked map[*conn]*backlogTracker, now time.Duration) (starved []flowcontrol.Subscriber) {
	for c, b := range tracked {
		s, behind := c.sampleBacklog(b, now)
		if !behind {
			delete(tracked, c)
		}
		if s == nil {
			continue
		}
		if !c.accepted.durable {
			s.Filters = c.transientFilters(b, now)
		}
		starved = append(starved, *s)
	}
	return starved
}

// sampleBacklog describes the subscriber if publishers have to wait for it, and returns nil
// otherwise. It leaves out the filters of a transient session. If the backlog is gone, behind is
// false, and the caller must forget c.
func (c *conn) sampleBacklog(b *backlogTracker, now time.Duration) (_ *flowcontrol.Subscriber, behind bool) {
	c.io.Lock()
	defer c.io.Unlock()
	s, starved := flowcontrol.Subscriber{Client: c.accepted.clientID, Payer: c.accepted.payer}, false
	switch out := c.outgoing; {
	case c.phase.Load() != phaseServing:
	case !c.accepted.durable:
		local := c.localBacklog()
		starved, behind = b.local.IsStarved(local, c.waitsForBroker(now), now), local.Waiting > 0
		s.Blocks = c.isBlocking()
	case out.shardBacklog.report != nil:
		reported, owed := out.shardBacklog, out.session.Owed()+out.session.Queued()+len(out.replayed)+len(out.held)
		if reported.initial > 0 {
			b.inShard.Begin(reported.initial, now)
			reported.initial = 0
		}
		// A client that has not finished most of what its shard may send causes the backlog itself.
		// An old report may no longer be true.
		waits := c.waitsForBroker(now) && 2*owed <= int(reported.report.Sendable) && now-reported.at < backlogReportTTL
		inShard := flowcontrol.Backlog{Waiting: int(reported.report.Waiting) + out.session.Queued(), Room: int(reported.report.Room), Burst: backlogBurstMessages}
		starved, s.Filters, behind = b.inShard.IsStarved(inShard, waits, now), reported.filters, true
	}
	if c.backlogTracked = behind; !starved && !s.Blocks {
		return nil, behind
	}
	return &s, behind
}

// transientFilters returns filters that cover the subscriptions of a transient session.
func (c *conn) transientFilters(b *backlogTracker, now time.Duration) []string {
	if b.filters == nil || now-b.filtersAt > time.Second {
		list, _ := c.broker.subs.List(c, "")
		filters := make([]string, len(list))
		for i, s := range list {
			filters[i] = s.Filter
		}
		b.filters, b.filtersAt = flowcontrol.Cover(filters), now
	}
	return b.filters
}
