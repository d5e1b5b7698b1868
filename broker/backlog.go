package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
)

// This file finds the subscribers that are starved: their backlog grows, although they could take
// more.

// backlogTracker follows the backlog of one subscriber. The goroutine in slowdowns.run owns it.
type backlogTracker struct {
	lag flowcontrol.Lag
	// filters cover the subscriptions of a transient session, as they were at filtersAt.
	filters   []string
	filtersAt time.Duration
	// blocksSince is when the queue began to make publishers wait, if blocks is set.
	blocksSince time.Duration
	blocks      bool
}

// trackBacklog makes sure that slowdowns tracks the backlog. Locked.
func (c *conn) trackBacklog() {
	if !c.backlogTracked {
		c.backlogTracked = true
		c.broker.slowdowns.track(c)
	}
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
			if s.Filters = c.transientFilters(b, now); s.Blocks {
				s.Rules = c.blockingRules(s.Filters)
			}
		}
		starved = append(starved, *s)
	}
	return starved
}

// sampleBacklog describes the subscriber if publishers have to wait for it, and returns nil
// otherwise. It leaves out the filters of a transient session. If the backlog is gone, behind is
// false, and the caller must forget c. It disconnects a transient session that blocks publishers in silence.
func (c *conn) sampleBacklog(b *backlogTracker, now time.Duration) (_ *flowcontrol.Subscriber, behind bool) {
	c.io.Lock()
	defer c.unlock()
	s := c.turn().SampleBacklog(&b.lag)
	if c.isBlocking = s.Blocks; !b.blocks {
		b.blocksSince = now
	}
	if b.blocks = s.Blocks; s.Blocks && min(s.Silence, now-b.blocksSince) >= maxSilentBlock {
		c.closeLocked(tooFarBehind(reasonBlocksInSilence))
	}
	if c.backlogTracked = s.IsBehind; !s.IsStarved && !s.Blocks {
		return nil, s.IsBehind
	}
	return &flowcontrol.Subscriber{Client: c.accepted.clientID, Payer: c.accepted.payer, Filters: s.Filters, Blocks: s.Blocks}, s.IsBehind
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
