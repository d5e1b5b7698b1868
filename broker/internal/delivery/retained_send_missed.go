package delivery

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// This file lets the retained send of a transient session come back to topics whose latest message the
// client has lost after their page was requested. Reading the page again instead would never end
// while some topic changes all the time.

// revisit records that r has to come back to a topic.
func (rs *retainedSends) revisit(r *RetainedSend, name string) {
	if r.progress.missed[name] == 0 {
		if r.progress.mustRestart = r.progress.mustRestart || rs.missedBytes >= maxMissedBytes; r.progress.mustRestart {
			return
		}
		rs.missedBytes += len(name) + liveTopicBytes
	}
	if r.progress.missed == nil {
		r.progress.missed = make(map[string]uint64)
	}
	r.progress.missed[strings.Clone(name)] = rs.live.count // name may share its memory with a packet
}

// clearMissed records that r need not come back to a topic.
func (rs *retainedSends) clearMissed(r *RetainedSend, name string) {
	if r.progress != nil && r.progress.missed[name] != 0 {
		rs.missedBytes -= len(name) + liveTopicBytes
		delete(r.progress.missed, name)
	}
}

// forgetUnread forgets the missed topics that the next pages will bring anyway.
func (rs *retainedSends) forgetUnread(r *RetainedSend) {
	for name := range r.progress.missed {
		if r.progress.isUnread(name) {
			rs.clearMissed(r, name)
		}
	}
}

func (rs *retainedSends) forgetMissed(r *RetainedSend) {
	for name := range r.progress.missed {
		rs.clearMissed(r, name)
	}
}

// finishPass ends the current retained send, which has sent its last page. If it has to come back to
// topics, the other retained sends go first.
func (rs *retainedSends) finishPass(r *RetainedSend) {
	rs.leaveHold(r)
	switch {
	case r.progress.mustRestart:
		rs.forgetMissed(r)
		*r.progress = sendProgress{}
	case len(r.progress.missed) > 0:
		r.progress.revisiting = true
	default:
		rs.end(r)
		return
	}
	rs.current, rs.queue = nil, append(rs.queue, r)
}

// missedTopics returns as many missed topics as one request may have, first those that have been
// quiet for longest.
func (r *sendProgress) missedTopics() []string {
	names := slices.SortedFunc(maps.Keys(r.missed), func(a, b string) int { return cmp.Compare(r.missed[a], r.missed[b]) })
	n := 0
	for bytes := 0; n < min(len(names), maxReadFilters) && bytes < maxReadBytes; n++ {
		bytes += len(names[n])
	}
	return names[:n]
}

// takeMissed takes the answer to a Read of missed topics.
func (t *Turn) takeMissed(rs *retainedSends, read *Read, answer *Answer) {
	r, sub := read.sends[0], answer.Subscriptions[0]
	if !t.acceptPage(rs, r, sub.Exists, answer.Failed) {
		return
	}
	p := &retainedPage{liveCount: read.liveCount, sub: sub, isRevisit: true}
	for i, got := range answer.Pages {
		name := read.Filters[i]
		if p.messages = append(p.messages, got.Messages...); len(got.Messages) == 0 && r.progress.missed[name] <= read.liveCount {
			rs.clearMissed(r, name) // it has no retained message any more
		}
	}
	r.progress.revisiting = false
	t.keepPage(rs, r, p)
}
