package broker

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/subscriptions"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file reads the pages of the replays of a transient session. One request is under way at a time. Each waits
// twice for the whole cluster, so it asks for the first pages of many replays.

// pagingCluster is a Cluster that reads for several filters at once.
type pagingCluster interface {
	// FirstRetained is Retained with a zero cursor for each filter. If the pages are large, done gets only
	// those of the first filters, but at least one.
	FirstRetained(filters []string, done func(pages []session.RetainedPage, err error))
}

// reading says how far a replay is. Most replays end before, because there are no messages for them.
type reading struct {
	from   session.RetainedCursor // end of the last page that was read
	page   *page                  // the unsent rest of that page, nil for none
	passed string                 // the last topic that was sent, "" for none
	revisiting
}

// page are retained messages for one subscription.
type page struct {
	messages []*shoalpb.Message // never empty
	bytes    int                // of the whole page
	at       time.Time          // when it arrived
	asked    uint64             // liveTopics.count when it was requested
	sub      subscriptions.Subscription
	revisits bool // it has missed topics
}

func (r *replay) begin() {
	if r.reading == nil {
		r.reading = &reading{}
	}
}

// isUnread reports whether a topic comes after the pages that have arrived.
func (r *reading) isUnread(name string) bool {
	return !r.from.Done && (r.from.After == "" || topic.CompareNames(name, r.from.After) > 0)
}

// wantsFirstPage reports whether r has no page, and the next one is its first.
func (r *replay) wantsFirstPage() bool {
	return r.reading == nil || r.page == nil && !r.from.Done && r.from.After == ""
}

// waitsFor reports whether r has not reached a matching topic yet, or has to come back to it.
func (r *replay) waitsFor(name string) bool {
	switch {
	case r.reading == nil || r.missed[name] != 0:
		return true
	case r.from.Done && (r.page == nil || r.page.revisits):
		return false
	}
	return r.passed == "" || topic.CompareNames(name, r.passed) > 0
}

// ask makes unlock request the next page of the current replay. If there are new replays,
// it asks first which of them have messages at all.
//
// Live messages may be newer than the page. To find out, the read must first wait for messages
// that are on their way.
func (rs *replays) ask() {
	rs.asking = true
	if list := rs.takeUnsure(); len(list) > 0 {
		rs.wanted = func() { rs.probe(list) }
		return
	}
	r, asked := rs.current, rs.live.count
	if r.revisits {
		names := r.missedTopics()
		rs.wanted = func() { rs.readMissed(r, names, asked) }
		return
	}
	list, from := rs.nextToRead(), r.from
	from.Settle = asked > 0
	for _, r := range list {
		r.begin()
		rs.forgetUnread(r)
	}
	rs.wanted = func() { rs.read(list, from, asked) }
}

// nextToRead returns the current replay and, if it wants its first page, those that follow it and want theirs.
func (rs *replays) nextToRead() []*replay {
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

// probe ends those replays that have no messages. If it fails, the others are read page by
// page. The caller must not hold the lock.
func (rs *replays) probe(list []*replay) {
	rs.node.cluster.AnyRetained(filtersOf(list), func(some []bool, err error) {
		rs.io.Lock()
		defer rs.unlock()
		if rs.hasEnded() {
			return
		}
		rs.asking = false
		for i, r := range list {
			if err == nil && !some[i] && !r.ended && !r.hasMissed {
				rs.end(r)
			}
			if r.ended {
				r.begun(0)
			}
		}
		rs.goOn()
	})
}

// begun tells prefetch that the first page has arrived, or that there is none.
func (r *replay) begun(messages int) {
	if r.ready != nil {
		r.ready(messages)
		r.ready = nil
	}
}

// fetch requests the page of the first filter at from. If there are more filters, from must be the beginning, and done
// may get their first pages too. It always gets one page, which is empty after an error.
func (rs *replays) fetch(filters []string, from session.RetainedCursor, done func([]session.RetainedPage, error)) {
	if cluster, ok := rs.node.cluster.(pagingCluster); ok && len(filters) > 1 {
		cluster.FirstRetained(filters, func(pages []session.RetainedPage, err error) {
			if err != nil {
				pages = make([]session.RetainedPage, 1)
			}
			done(pages, err)
		})
		return
	}
	rs.node.cluster.Retained(filters[0], from, func(messages []*shoalpb.Message, next session.RetainedCursor, err error) {
		done([]session.RetainedPage{{Messages: messages, Next: next}}, err)
	})
}

// read requests pages for the result of nextToRead. The caller must not hold the lock.
func (rs *replays) read(list []*replay, from session.RetainedCursor, asked uint64) {
	rs.fetch(filtersOf(list), from, func(pages []session.RetainedPage, err error) {
		subs, stands := make([]subscriptions.Subscription, len(pages)), make([]bool, len(pages))
		for i := range pages {
			subs[i], stands[i] = rs.node.subs.Lookup(rs.subscriber, list[i].filter)
		}
		rs.io.Lock()
		defer rs.unlock()
		if rs.hasEnded() {
			return
		}
		rs.asking = false
		for i, got := range pages {
			r := list[i]
			if r.begun(len(got.Messages)); rs.accepts(r, stands[i], err) {
				r.from = got.Next
				rs.keepPage(r, &page{messages: slices.Clone(got.Messages), asked: asked, sub: subs[i]})
			}
		}
		rs.goOn()
	})
}

// accepts reports whether r can use the answer to its request. stands: its subscription exists. After an error, the
// request is repeated later, because a shard has no leader at the moment. Locked.
func (rs *replays) accepts(r *replay, stands bool, err error) bool {
	switch {
	case r.ended:
	case !stands:
		rs.end(r)
	case err != nil:
		rs.retry(r, err)
	default:
		rs.backoff = 0
		return true
	}
	return false
}

func (rs *replays) retry(r *replay, err error) {
	rs.backoff = min(max(2*rs.backoff, minReplayBackoff), maxReplayBackoff)
	rs.asking = true
	rs.node.log.Debug("retained messages are not available", "client", rs.accepted.client, "filter", r.filter, "error", err)
	time.AfterFunc(rs.backoff, func() {
		rs.io.Lock()
		defer rs.unlock()
		if !rs.hasEnded() {
			rs.asking = false
			rs.goOn()
		}
	})
}

// keepPage stores a page that has arrived, unless it is empty.
func (rs *replays) keepPage(r *replay, p *page) {
	if len(p.messages) == 0 {
		return
	}
	for _, m := range p.messages {
		p.bytes += len(m.Topic) + len(m.Payload) + len(m.Properties) + messageBytes
	}
	r.page, p.at = p, time.Now()
	rs.pageBytes += p.bytes
}

func (rs *replays) dropPage(r *replay) {
	if r.page != nil {
		rs.pageBytes -= r.page.bytes
		r.page = nil
	}
}
