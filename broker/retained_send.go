package broker

import (
	"time"

	"github.com/shoalmq/shoal/broker/internal/delivery"
	"github.com/shoalmq/shoal/broker/session"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file reads retained messages from the Cluster, for the retained sends of a transient session.

// readRetained gets the answer to a request of the Sender. The caller must not hold the lock.
func (c *conn) readRetained(read *delivery.Read) {
	switch {
	case read.IsProbe:
		c.broker.cluster.AnyRetained(read.Filters, func(some []bool, err error) {
			if err != nil {
				some = nil
			}
			c.io.Lock()
			defer c.unlock()
			c.turn().Probed(read, some)
		})
	case len(read.Filters) > 1:
		c.broker.cluster.FirstRetained(read.Filters, func(pages []session.RetainedPage, err error) {
			if err != nil {
				pages = make([]session.RetainedPage, 1)
			}
			c.answerRead(read, pages, err)
		})
	default:
		c.broker.cluster.Retained(read.Filters[0], read.From, func(messages []*shoalpb.Message, next session.RetainedCursor, err error) {
			c.answerRead(read, []session.RetainedPage{{Messages: messages, Next: next}}, err)
		})
	}
}

// answerRead gives pages to the Sender, with the present options of their subscriptions.
func (c *conn) answerRead(read *delivery.Read, pages []session.RetainedPage, err error) {
	filters := read.Subscriptions(len(pages))
	answer := delivery.Answer{Pages: pages, Failed: err != nil, Subscriptions: make([]delivery.Subscription, len(filters))}
	for i, filter := range filters {
		s, exists := c.broker.subs.Lookup(c, filter)
		answer.Subscriptions[i] = delivery.Subscription{Born: s.Born, ID: s.ID, QoS: s.QoS, NoLocal: s.NoLocal, Retain: s.Retain, Exists: exists}
	}
	if err != nil {
		c.broker.log.Debug("retained messages are not available", "client", c.accepted.clientID, "filter", filters[0], "error", err)
	}
	c.io.Lock()
	defer c.unlock()
	c.turn().Fetched(read, &answer)
}

// prefetch is a SUBACK that waits for the first page of a retained send. The connection's lock guards it.
type prefetch struct {
	finish  func()
	timer   *time.Timer // calls finish if the page takes too long
	filters int
	// isWaiting: prefetchRetained has returned true. hasArrived: the page came before that.
	isWaiting, hasArrived bool
}

// prefetchRetained calls finish when the first page of the retained sends has arrived, or after maxPrefetchTime. If there is
// nothing to wait for it returns false, and the caller must call finish.
func (c *conn) prefetchRetained(list []*delivery.RetainedSend, finish func()) (waits bool) {
	p := &prefetch{finish: finish, filters: len(list)}
	c.io.Lock()
	if !c.turn().Prefetch(list, p) {
		c.unlock()
		return false
	}
	p.timer = time.AfterFunc(maxPrefetchTime, finish)
	c.unlock() // requests the page, which may arrive at once
	c.io.Lock()
	defer c.unlock()
	p.isWaiting = !p.hasArrived
	return p.isWaiting
}

// endPrefetch is called when the first page has arrived. Locked.
func (c *conn) endPrefetch(p *prefetch, messages int) {
	switch {
	case !p.timer.Stop():
	case !p.isWaiting:
		p.hasArrived = true
	case p.filters+messages > maxShortSubscribe:
		c.io.Spawn(p.finish)
	default:
		c.io.Hold()
		c.broker.hub.Later(&c.io, p.finish)
	}
}
