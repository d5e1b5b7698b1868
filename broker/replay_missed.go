package broker

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/session"
)

// This file lets the replay of a transient session come back to topics whose latest message the client has lost after
// their page was requested. Reading the page again instead would never end while some topic changes all the time.

// revisiting is what a replay has to come back to.
type revisiting struct {
	// missed has the topics, each with liveTopics.count after its latest loss.
	missed map[string]uint64
	// revisits: the replay has passed all topics, and its next page has missed ones.
	revisits bool
	// repeats: there were too many to remember, so the replay begins again at its end.
	repeats bool
}

// revisit records that r has to come back to a topic.
func (rs *replays) revisit(r *replay, name string) {
	if r.missed[name] == 0 {
		if r.repeats = r.repeats || rs.missedBytes >= maxMissedBytes; r.repeats {
			return
		}
		rs.missedBytes += len(name) + liveTopicBytes
	}
	if r.missed == nil {
		r.missed = make(map[string]uint64)
	}
	r.missed[strings.Clone(name)] = rs.live.count // name may share its memory with a packet
}

// settle records that r need not come back to a topic.
func (rs *replays) settle(r *replay, name string) {
	if r.reading != nil && r.missed[name] != 0 {
		rs.missedBytes -= len(name) + liveTopicBytes
		delete(r.missed, name)
	}
}

// forgetUnread forgets the missed topics that the next pages will bring anyway.
func (rs *replays) forgetUnread(r *replay) {
	for name := range r.missed {
		if r.isUnread(name) {
			rs.settle(r, name)
		}
	}
}

func (rs *replays) forgetMissed(r *replay) {
	for name := range r.missed {
		rs.settle(r, name)
	}
}

// finishPass ends the current replay, which has sent its last page. If it has to come back to topics, the other replays
// go first.
func (rs *replays) finishPass(r *replay) {
	switch {
	case r.repeats:
		rs.forgetMissed(r)
		*r.reading = reading{}
	case len(r.missed) > 0:
		r.revisits = true
	default:
		rs.end(r)
		return
	}
	rs.current, rs.queue = nil, append(rs.queue, r)
}

// missedTopics returns as many missed topics as one request may have, first those that have been quiet for longest.
func (r *reading) missedTopics() []string {
	names := slices.SortedFunc(maps.Keys(r.missed), func(a, b string) int { return cmp.Compare(r.missed[a], r.missed[b]) })
	n := 0
	for bytes := 0; n < min(len(names), anyRetainedFilters) && bytes < anyRetainedBytes; n++ {
		bytes += len(names[n])
	}
	return names[:n]
}

// readMissed requests a page with missed topics. The caller must not hold the lock.
func (rs *replays) readMissed(r *replay, names []string, asked uint64) {
	rs.fetch(names, session.RetainedCursor{}, func(pages []session.RetainedPage, err error) {
		sub, stands := rs.node.subs.Lookup(rs.subscriber, r.filter)
		rs.io.Lock()
		defer rs.unlock()
		if rs.hasEnded() {
			return
		}
		if rs.asking = false; rs.accepts(r, stands, err) {
			p := &page{asked: asked, sub: sub, revisits: true}
			for i, got := range pages {
				if p.messages = append(p.messages, got.Messages...); len(got.Messages) == 0 && r.missed[names[i]] <= asked {
					rs.settle(r, names[i]) // it has no retained message any more
				}
			}
			r.revisits = false
			rs.keepPage(r, p)
		}
		rs.goOn()
	})
}
