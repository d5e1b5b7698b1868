package shard

import (
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Until all nodes have the route of a new subscription, a message may come by an earlier route, and a newer one by none. The
// client would keep the older one. So the subscription is pending at first: it matches nothing, and its replay brings the values.
// When the route is visible, the node ends that by a command, before SUBACK. So does the first page, which is read then too.

// activateSubscriptions lets all subscriptions of s match.
func (m *machine) activateSubscriptions(s *session) {
	for _, r := range s.replays() {
		if r.pending {
			m.touch(s)
			r.pending = false
		}
	}
}

// leaveToReplays reports whether a copy is only for pending subscriptions. Then their replays have to bring its topic.
func (m *machine) leaveToReplays(f *match, message *shoalpb.Message) bool {
	s := f.session
	if !s.hasReplays() || f.from.IsShared() {
		return false
	}
	others := 1 + f.overlaps
	for _, r := range s.replays() {
		if r.pending && f.isFor(r.sub) && !r.isOwn(s, message) && topic.MatchOne(r.sub.filter.name, message.Topic) {
			others--
		}
	}
	if others > 0 {
		return false
	}
	if message.Retain {
		m.noteLatest(s, message)
		m.noteLiveDropped(f, message)
	}
	return true
}
