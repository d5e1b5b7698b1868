package delivery

import shoalpb "github.com/shoalmq/shoal/proto"

// This file tracks the topics whose latest live message was plain: it had no RETAIN. Their retained messages are older, so a
// retained send leaves them out. No later page can make up for a forgotten topic of this kind, so they stay until the send
// ends.

// recordPlain records a live message that the client will get, if it is plain. rs may be nil.
func (rs *retainedSends) recordPlain(m *shoalpb.Message) {
	if rs == nil || m.Retain {
		return
	}
	rs.eachMatching(m.Topic, func(r *RetainedSend) {
		if rs.plainTopics >= maxPlainTopics || r.endsPlain(m.Topic) {
			return
		}
		if r.plain == nil {
			r.plain = map[uint64]struct{}{}
		}
		r.plain[hashOf(m.Topic)] = struct{}{}
		rs.plainTopics++
	})
}

// recordRetained records a live message if it has RETAIN, even if the client loses it. rs may be nil.
func (rs *retainedSends) recordRetained(m *shoalpb.Message) {
	if rs == nil || !m.Retain || rs.plainTopics == 0 {
		return
	}
	rs.eachMatching(m.Topic, func(r *RetainedSend) {
		if r.endsPlain(m.Topic) {
			delete(r.plain, hashOf(m.Topic))
			rs.plainTopics--
		}
	})
}

// endsPlain reports whether the latest message of a topic was plain.
func (r *RetainedSend) endsPlain(name string) bool {
	if len(r.plain) == 0 {
		return false
	}
	_, ok := r.plain[hashOf(name)]
	return ok
}

func (rs *retainedSends) forgetPlain(r *RetainedSend) {
	rs.plainTopics -= len(r.plain)
	r.plain = nil
}
