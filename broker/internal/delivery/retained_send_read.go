package delivery

import (
	"slices"
	"time"

	"github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file reads the pages of the retained sends of a transient session. Only one request is in progress
// at a time. Each request waits twice for the whole cluster, so it asks for the first pages of many
// filters.

// Read is a request for retained messages. It is immutable.
type Read struct {
	Filters []string
	// IsProbe asks only which of the filters have messages: answer with Probed. Otherwise answer with Fetched, and the
	// page of the first filter at From. If there are more filters, From is the beginning, and the answer may have their
	// first pages too.
	IsProbe bool
	From    session.RetainedCursor

	sends     []*RetainedSend // one for each filter, unless isRevisit
	isRevisit bool            // Filters are missed topics of one retained send
	liveCount uint64          // liveTopics.count at the time of the request
}

// Subscriptions returns the filters of the subscriptions that an Answer with so many pages must describe.
func (r *Read) Subscriptions(pages int) []string {
	if r.isRevisit {
		return filtersOf(r.sends)
	}
	return r.Filters[:pages]
}

// Answer has the pages for a Read.
type Answer struct {
	// Pages has at least one page, which is empty if Failed is set.
	Pages  []session.RetainedPage
	Failed bool
	// Subscriptions are those that Read.Subscriptions names, as they are after the pages were read.
	Subscriptions []Subscription
}

// Subscription has the options of a subscription, as in package subscriptions.
type Subscription struct {
	Born            uint64 // in the time of Live.Stamp
	ID              uint32
	QoS             uint8
	NoLocal, Retain bool
	Exists          bool
}

// sendProgress says how far a retained send has come. Most never need it, because they have no
// messages.
type sendProgress struct {
	from     session.RetainedCursor // end of the last page that was read
	page     *retainedPage          // the unsent rest of that page, nil for none
	lastSent string                 // the last topic that was sent, "" for none

	// missed has the topics to come back to, each with liveTopics.count after its latest loss.
	missed map[string]uint64
	// revisiting: the retained send has passed all topics, and its next page has missed ones.
	revisiting bool
	// mustRestart: there were too many missed topics to remember, so the retained send begins again at its
	// end.
	mustRestart bool
}

// retainedPage is a page of retained messages for one subscription.
type retainedPage struct {
	messages  []*shoalpb.Message // never empty
	bytes     int                // size of the whole page, without large payloads
	arrivedAt time.Duration      // when it arrived
	liveCount uint64             // liveTopics.count when it was requested
	sub       Subscription
	isRevisit bool // it has missed topics
}

func (r *RetainedSend) ensureProgress() {
	if r.progress == nil {
		r.progress = &sendProgress{}
	}
}

// isUnread reports whether a topic comes after the pages that have arrived.
func (r *sendProgress) isUnread(name string) bool {
	return !r.from.Done && (r.from.After == "" || topic.CompareNames(name, r.from.After) > 0)
}

// wantsFirstPage reports whether r has no page, and the next one is its first.
func (r *RetainedSend) wantsFirstPage() bool {
	return r.progress == nil || r.progress.page == nil && !r.progress.from.Done && r.progress.from.After == ""
}

// waitsFor reports whether r has not reached a matching topic yet, or has to come back to it.
func (r *RetainedSend) waitsFor(name string) bool {
	switch {
	case r.progress == nil || r.progress.missed[name] != 0:
		return true
	case r.progress.from.Done && (r.progress.page == nil || r.progress.page.isRevisit):
		return false
	}
	return r.progress.lastSent == "" || topic.CompareNames(name, r.progress.lastSent) > 0
}

// nextRead returns the request for the next page of the current retained send. If there are new ones, it asks first which
// of them have messages at all.
//
// Live messages may be newer than the page. To find out, the read must first wait for messages
// that are on their way.
func (rs *retainedSends) nextRead() *Read {
	if list := rs.takeUnprobed(); len(list) > 0 {
		return &Read{Filters: filtersOf(list), IsProbe: true, sends: list}
	}
	r, liveCount := rs.current, rs.live.count
	if r.progress.revisiting {
		return &Read{Filters: r.progress.missedTopics(), sends: []*RetainedSend{r}, isRevisit: true, liveCount: liveCount}
	}
	list, from := rs.nextToRead(), r.progress.from
	from.Settle = liveCount > 0
	for _, r := range list {
		r.ensureProgress()
		rs.forgetUnread(r)
	}
	return &Read{Filters: filtersOf(list), From: from, sends: list, liveCount: liveCount}
}

// nextToRead returns the current retained send and, if it wants its first page, those that follow it and
// want theirs.
func (rs *retainedSends) nextToRead() []*RetainedSend {
	list, bytes := []*RetainedSend{rs.current}, len(rs.current.filter)
	if !rs.current.wantsFirstPage() {
		return list
	}
	for _, r := range rs.queue {
		if r.ended {
			continue
		}
		if !r.wantsFirstPage() || len(list) >= maxReadFilters || bytes >= maxReadBytes {
			break
		}
		list, bytes = append(list, r), bytes+len(r.filter)
	}
	return list
}

func filtersOf(list []*RetainedSend) []string {
	filters := make([]string, len(list))
	for i, r := range list {
		filters[i] = r.filter
	}
	return filters
}

// Probed takes the answer to a probe, and ends the retained sends that have no messages. some is nil if the probe has failed:
// then all are read page by page.
func (t *Turn) Probed(read *Read, some []bool) {
	rs := t.activeRetainedSends()
	if rs == nil {
		return
	}
	rs.requesting = false
	for i, r := range read.sends {
		r.isInForce = r.isInForce || some != nil
		if some != nil && !some[i] && !r.ended && !r.hasMissed {
			rs.end(r)
		}
		if r.ended {
			t.endPrefetch(r, 0)
		}
	}
	t.continueRetainedSends()
}

// endPrefetch reports that the first page has arrived, or that there is none.
func (t *Turn) endPrefetch(r *RetainedSend, messages int) {
	if r.waiter != nil {
		t.ready.Prefetched = append(t.ready.Prefetched, Prefetched{r.waiter, messages})
		r.waiter = nil
	}
}

// Fetched takes the answer to a Read that is no probe.
func (t *Turn) Fetched(read *Read, answer *Answer) {
	rs := t.activeRetainedSends()
	if rs == nil {
		return
	}
	if rs.requesting = false; read.isRevisit {
		t.takeMissed(rs, read, answer)
	} else {
		t.takePages(rs, read, answer)
	}
	t.continueRetainedSends()
}

func (t *Turn) takePages(rs *retainedSends, read *Read, answer *Answer) {
	for i, got := range answer.Pages {
		r, sub := read.sends[i], answer.Subscriptions[i]
		if t.endPrefetch(r, len(got.Messages)); t.acceptPage(rs, r, sub.Exists, answer.Failed) {
			if r.progress.from = got.Next; len(got.Messages) == 0 { // otherwise it may have to be read again
				rs.holds.progressAt = t.env.Now
			}
			t.keepPage(rs, r, &retainedPage{messages: slices.Clone(got.Messages), liveCount: read.liveCount, sub: sub})
		}
	}
}

// acceptPage reports whether r can use the answer to its request. exists says whether its
// subscription still exists. A request that has failed is repeated later, because a shard may have
// no leader at the moment.
func (t *Turn) acceptPage(rs *retainedSends, r *RetainedSend, exists, failed bool) bool {
	switch {
	case r.ended:
	case !exists:
		rs.end(r)
	case failed:
		rs.backoff = min(max(2*rs.backoff, minReadBackoff), maxReadBackoff)
		rs.requesting, rs.retryAt = true, t.wakeAfter(rs.backoff)
	default:
		rs.backoff = 0
		return true
	}
	return false
}

// keepPage stores a page that has arrived, unless it is empty.
func (t *Turn) keepPage(rs *retainedSends, r *RetainedSend, p *retainedPage) {
	if len(p.messages) == 0 {
		return
	}
	sharedBytes := rs.payloads.Bytes()
	for i, m := range p.messages {
		p.messages[i] = rs.keep(t.env.Payloads, m)
		p.bytes += len(m.Topic) + len(m.Payload) + len(m.Properties) + messageOverheadBytes
	}
	p.bytes -= rs.payloads.Bytes() - sharedBytes
	r.progress.page, p.arrivedAt = p, t.env.Now
	rs.pageBytes += p.bytes
}

func (rs *retainedSends) dropPage(r *RetainedSend) {
	if r.progress.page != nil {
		for _, m := range r.progress.page.messages {
			rs.payloads.Release(m.Payload)
		}
		rs.pageBytes -= r.progress.page.bytes
		r.progress.page = nil
	}
}
