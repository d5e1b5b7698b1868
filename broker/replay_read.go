package broker

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file reads the pages of the replays of a transient session. Only one request is in progress
// at a time. Each request waits twice for the whole cluster, so it asks for the first pages of many
// replays.

// pagingCluster is a Cluster that reads for several filters at once.
type pagingCluster interface {
	// FirstRetained is Retained with a zero cursor for each filter. If the pages are large, done
	// gets only those of the first filters, but at least one.
	FirstRetained(filters []string, done func(pages []session.RetainedPage, err error))
}

// replayProgress says how far a replay has come. Most replays never need it, because they have no
// messages.
type replayProgress struct {
	from     session.RetainedCursor // end of the last page that was read
	page     *retainedPage          // the unsent rest of that page, nil for none
	lastSent string                 // the last topic that was sent, "" for none

	// missed has the topics to come back to, each with liveTopics.count after its latest loss.
	missed map[string]uint64
	// revisiting: the replay has passed all topics, and its next page has missed ones.
	revisiting bool
	// mustRestart: there were too many missed topics to remember, so the replay begins again at its
	// end.
	mustRestart bool
}

// retainedPage is a page of retained messages for one subscription.
type retainedPage struct {
	messages  []*shoalpb.Message // never empty
	bytes     int                // size of the whole page
	arrivedAt time.Time          // when it arrived
	liveCount uint64             // liveTopics.count when it was requested
	sub       subscriptions.Subscription
	isRevisit bool // it has missed topics
}

func (r *replay) ensureProgress() {
	if r.progress == nil {
		r.progress = &replayProgress{}
	}
}

// isUnread reports whether a topic comes after the pages that have arrived.
func (r *replayProgress) isUnread(name string) bool {
	return !r.from.Done && (r.from.After == "" || topic.CompareNames(name, r.from.After) > 0)
}

// wantsFirstPage reports whether r has no page, and the next one is its first.
func (r *replay) wantsFirstPage() bool {
	return r.progress == nil || r.progress.page == nil && !r.progress.from.Done && r.progress.from.After == ""
}

// waitsFor reports whether r has not reached a matching topic yet, or has to come back to it.
func (r *replay) waitsFor(name string) bool {
	switch {
	case r.progress == nil || r.progress.missed[name] != 0:
		return true
	case r.progress.from.Done && (r.progress.page == nil || r.progress.page.isRevisit):
		return false
	}
	return r.progress.lastSent == "" || topic.CompareNames(name, r.progress.lastSent) > 0
}

// prepareReplayRequest makes unlockAndReport request the next page of the current replay. If there
// are new replays, it asks first which of them have messages at all.
//
// Live messages may be newer than the page. To find out, the read must first wait for messages
// that are on their way.
func (c *conn) prepareReplayRequest(rs *replayState) {
	rs.requesting = true
	if list := rs.takeUnprobed(); len(list) > 0 {
		rs.nextRequest = func() { c.probeReplays(rs, list) }
		return
	}
	r, liveCount := rs.current, rs.live.count
	if r.progress.revisiting {
		names := r.progress.missedTopics()
		rs.nextRequest = func() { c.readMissed(rs, r, names, liveCount) }
		return
	}
	list, from := rs.nextToRead(), r.progress.from
	from.Settle = liveCount > 0
	for _, r := range list {
		r.ensureProgress()
		rs.forgetUnread(r)
	}
	rs.nextRequest = func() { c.readPages(rs, list, from, liveCount) }
}

// nextToRead returns the current replay and, if it wants its first page, those that follow it and
// want theirs.
func (rs *replayState) nextToRead() []*replay {
	list, bytes := []*replay{rs.current}, len(rs.current.filter)
	if !rs.current.wantsFirstPage() {
		return list
	}
	for _, r := range rs.queue {
		if r.ended {
			continue
		}
		if !r.wantsFirstPage() || len(list) >= anyRetainedFilters || bytes >= anyRetainedBytes {
			break
		}
		list, bytes = append(list, r), bytes+len(r.filter)
	}
	return list
}

func filtersOf(list []*replay) []string {
	filters := make([]string, len(list))
	for i, r := range list {
		filters[i] = r.filter
	}
	return filters
}

// probeReplays ends those replays that have no messages. If it fails, the others are read page by
// page. The caller must not hold the lock.
func (c *conn) probeReplays(rs *replayState, list []*replay) {
	c.broker.cluster.AnyRetained(filtersOf(list), func(some []bool, err error) {
		c.io.Lock()
		defer c.unlockAndReport()
		if c.replaysEnded(rs) {
			return
		}
		rs.requesting = false
		for i, r := range list {
			if err == nil && !some[i] && !r.ended && !r.hasMissed {
				rs.end(r)
			}
			if r.ended {
				r.firstPageArrived(0)
			}
		}
		c.continueReplays()
	})
}

// firstPageArrived tells prefetchReplay that the first page has arrived, or that there is none.
func (r *replay) firstPageArrived(messages int) {
	if r.onFirstPage != nil {
		r.onFirstPage(messages)
		r.onFirstPage = nil
	}
}

// fetchRetained requests the page of the first filter at from. If there are more filters, from must
// be the beginning, and done may get their first pages too. It always gets one page, which is empty
// after an error.
func (c *conn) fetchRetained(filters []string, from session.RetainedCursor, done func([]session.RetainedPage, error)) {
	if cluster, ok := c.broker.cluster.(pagingCluster); ok && len(filters) > 1 {
		cluster.FirstRetained(filters, func(pages []session.RetainedPage, err error) {
			if err != nil {
				pages = make([]session.RetainedPage, 1)
			}
			done(pages, err)
		})
		return
	}
	c.broker.cluster.Retained(filters[0], from, func(messages []*shoalpb.Message, next session.RetainedCursor, err error) {
		done([]session.RetainedPage{{Messages: messages, Next: next}}, err)
	})
}

// readPages requests pages for the result of nextToRead. The caller must not hold the lock.
func (c *conn) readPages(rs *replayState, list []*replay, from session.RetainedCursor, liveCount uint64) {
	c.fetchRetained(filtersOf(list), from, func(pages []session.RetainedPage, err error) {
		subs, exists := make([]subscriptions.Subscription, len(pages)), make([]bool, len(pages))
		for i := range pages {
			subs[i], exists[i] = c.broker.subs.Lookup(c, list[i].filter)
		}
		c.io.Lock()
		defer c.unlockAndReport()
		if c.replaysEnded(rs) {
			return
		}
		rs.requesting = false
		for i, got := range pages {
			r := list[i]
			if r.firstPageArrived(len(got.Messages)); c.acceptPage(rs, r, exists[i], err) {
				r.progress.from = got.Next
				rs.keepPage(r, &retainedPage{messages: slices.Clone(got.Messages), liveCount: liveCount, sub: subs[i]})
			}
		}
		c.continueReplays()
	})
}

// acceptPage reports whether r can use the answer to its request. exists says whether its
// subscription still exists. After an error the request is repeated later, because a shard may have
// no leader at the moment. Locked.
func (c *conn) acceptPage(rs *replayState, r *replay, exists bool, err error) bool {
	switch {
	case r.ended:
	case !exists:
		rs.end(r)
	case err != nil:
		c.retryReplay(rs, r, err)
	default:
		rs.backoff = 0
		return true
	}
	return false
}

func (c *conn) retryReplay(rs *replayState, r *replay, err error) {
	rs.backoff = min(max(2*rs.backoff, minReplayBackoff), maxReplayBackoff)
	rs.requesting = true
	c.broker.log.Debug("retained messages are not available", "client", c.accepted.clientID, "filter", r.filter, "error", err)
	time.AfterFunc(rs.backoff, func() {
		c.io.Lock()
		defer c.unlockAndReport()
		if !c.replaysEnded(rs) {
			rs.requesting = false
			c.continueReplays()
		}
	})
}

// keepPage stores a page that has arrived, unless it is empty.
func (rs *replayState) keepPage(r *replay, p *retainedPage) {
	if len(p.messages) == 0 {
		return
	}
	for _, m := range p.messages {
		p.bytes += len(m.Topic) + len(m.Payload) + len(m.Properties) + messageOverheadBytes
	}
	r.progress.page, p.arrivedAt = p, time.Now()
	rs.pageBytes += p.bytes
}

func (rs *replayState) dropPage(r *replay) {
	if r.progress.page != nil {
		rs.pageBytes -= r.progress.page.bytes
		r.progress.page = nil
	}
}
