package broker

import (
	"slices"
	"strings"
	"time"

	"github.com/shoalmq/shoal/broker/internal/flowcontrol"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file finds the subscribers that are starved: their backlog grows, although they could take
// more. It also finds the transient sessions whose full queues have the policy block, and stop their publishers.

// backlogTracker follows the backlog of one subscriber. The goroutine in slowdowns.run owns it.
type backlogTracker struct {
	lag flowcontrol.Lag
	// filters cover the subscriptions of a transient session, as they were at filtersAt. queuing covers those with QoS 1 or 2.
	filters, queuing []string
	filtersAt        time.Duration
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

// findStarved returns the subscribers that are starved now and the stops of this node. It forgets those without a backlog.
func findStarved(tracked map[*conn]*backlogTracker, now time.Duration) (starved []flowcontrol.Subscriber, stops []*shoalpb.Stop) {
	for c, b := range tracked {
		s, stop, behind := c.sampleBacklog(b, now)
		if !behind {
			delete(tracked, c)
		}
		if s != nil && !c.accepted.durable || stop != nil {
			c.coverFilters(b, now)
		}
		switch {
		case stop != nil:
			stop.Filters, stop.Rules = b.queuing, c.stopRules(b.queuing)
			stops = append(stops, stop)
		case s != nil:
			if !c.accepted.durable {
				s.Filters = b.filters
			}
			starved = append(starved, *s)
		}
	}
	slices.SortFunc(stops, func(a, b *shoalpb.Stop) int { return strings.Compare(a.Client, b.Client) })
	size := 0
	return starved, slices.DeleteFunc(stops, func(s *shoalpb.Stop) bool {
		size += s.SizeVT()
		return size > flowcontrol.MaxSlowdownBytes
	})
}

// sampleBacklog describes the subscriber if publishers have to slow down or stop for it, without the filters of a transient
// session. If the backlog is gone, behind is false, and the caller must forget c. It disconnects a transient session that stops
// publishers in silence.
func (c *conn) sampleBacklog(b *backlogTracker, now time.Duration) (_ *flowcontrol.Subscriber, _ *shoalpb.Stop, behind bool) {
	c.io.Lock()
	defer c.unlock()
	s := c.turn().SampleBacklog(&b.lag)
	if c.isBlocking = s.Blocks; !b.blocks {
		b.blocksSince = now
	}
	if b.blocks = s.Blocks; s.Blocks && min(s.Silence, now-b.blocksSince) >= maxSilentBlock {
		c.closeLocked(tooFarBehind(reasonBlocksInSilence))
	}
	switch c.backlogTracked = s.IsBehind; {
	case s.Blocks:
		limit := shoalpb.LimitBytes
		if c.sender.Queued() >= c.accepted.bounds.Load().MaxQueuedMessages {
			limit = shoalpb.LimitMessages
		}
		return nil, &shoalpb.Stop{Client: c.accepted.clientID, Limit: string(limit), IsRead: true, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK}, s.IsBehind
	case s.IsStarved:
		return &flowcontrol.Subscriber{Client: c.accepted.clientID, Payer: c.accepted.payer, Filters: s.Filters}, nil, s.IsBehind
	}
	return nil, nil, s.IsBehind
}

// coverFilters renews the filters of a transient session in b.
func (c *conn) coverFilters(b *backlogTracker, now time.Duration) {
	if b.filters != nil && now-b.filtersAt <= time.Second {
		return
	}
	list, _ := c.broker.subs.List(c, "")
	var all, queuing []string
	for _, s := range list {
		if all = append(all, s.Filter); s.Qos > 0 {
			queuing = append(queuing, s.Filter)
		}
	}
	b.filters, b.queuing, b.filtersAt = flowcontrol.Cover(all), flowcontrol.Cover(queuing), now
}

// stopRules returns shoalpb.Stop.Rules for a transient session with these filters.
func (c *conn) stopRules(filters []string) []*shoalpb.ReceiveRule {
	permissions := c.permissions.Load()
	if permissions == nil {
		return nil
	}
	for _, filter := range filters {
		if list := (*permissions).ReceiveRules(filter); list != nil {
			return EncodeReceiveRules(list)
		}
	}
	return nil
}
