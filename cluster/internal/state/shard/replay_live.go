package shard

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/live"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file tracks the messages that are published while a replay is running ("live"
// messages), so that no page brings an older message of the same topic afterwards.

// replayAwaits reports whether r has not reached a topic yet, or has to come back to it. The topic may have no
// retained message.
func (m *machine) replayAwaits(r *replay, name string) bool {
	if !topic.MatchOne(r.sub.filter.name, name) {
		return false
	}
	if r.live.Owes(name) {
		return true
	}
	if r.group == AllRegisters {
		return topic.CompareNames(name, r.after) > 0
	}
	group := m.cfg.RegisterOf(name)
	return group > r.group || group == r.group && name > r.after
}

// replacesRetained reports whether a copy of a new message takes the place of the topic's retained
// message in a running replay. It does if the replay has not reached the topic yet and no
// earlier message has taken that place. Unless mustStayLive, it is then delivered with RETAIN 1,
// and the page leaves the topic out.
func (m *machine) replacesRetained(f *match, message *shoalpb.Message) bool {
	s := f.session
	if s.extra == nil || !message.Retain || len(message.Payload) == 0 || !m.rules.LiveReplacesRetained {
		return false
	}
	return slices.ContainsFunc(s.extra.replays, func(r *replay) bool { return m.lacksValue(r, f, message) })
}

// lacksValue reports whether the copy f is for the subscription of r, and r has yet to bring a value of its topic.
func (m *machine) lacksValue(r *replay, f *match, message *shoalpb.Message) bool {
	return f.isFor(r.sub) && m.replayAwaits(r, message.Topic) && !r.isOwn(f.session, message) && r.live.Find(message.Topic).MayBeValue()
}

// mustStayLive reports whether a copy that could replace a retained message has to keep RETAIN 0, because it is also for a
// subscription that is not new ([MQTT-3.3.1-12]). A connector wants no message twice, whatever its flag.
func (m *machine) mustStayLive(f *match, message *shoalpb.Message) bool {
	if !m.rules.LiveStaysLive || f.retain || !m.replacesRetained(f, message) || f.session.connector() != nil {
		return false
	}
	others := 1 + f.overlaps
	for _, r := range f.session.extra.replays {
		if !r.established && m.lacksValue(r, f, message) {
			others--
		}
	}
	return others > 0
}

// enqueueLive queues a copy for which mustStayLive holds. For the replays that lack its value it counts as missed, so a
// later page brings the topic, and a backlog does not grow by it. No page could catch a topic that changes all the time. So
// if pages are due anyway, or one has failed, the message follows once more with RETAIN 1.
func (m *machine) enqueueLive(f *match, b **body.Body, message *shoalpb.Message) backlog.Placement {
	s, e := f.session, backlog.Entry{Message: message, From: f.from, Flag: m.entryFlags(f, false)}
	placement := m.enqueue(s, b, e)
	if !placement.IsQueued() {
		m.noteLiveDropped(f, message)
		return placement
	}
	isDue := s.attached() && s.queue.Len() <= firstReplayFill/2
	for _, r := range s.replays() {
		if m.lacksValue(r, f, message) {
			isDue = isDue || r.live.Owes(message.Topic)
			m.noteMissedBy(s, r, message)
		} else if f.isFor(r.sub) {
			m.noteQueuedFor(s, r, message, false, s.bodyNumber(*b))
		}
	}
	if e.Flag = m.entryFlags(f, true); isDue && m.queues.Fits(m.handle(s), 1, body.ContentBytes(message)) && m.enqueue(s, b, e).IsQueued() {
		m.noteLiveQueued(f, message, true, s.bodyNumber(*b))
	}
	return placement
}

// noteLiveQueued records that a new message with RETAIN was queued, in the replays that the copy f is
// for. given says whether it replaced the topic's retained message. body is the message's number. The
// caller has touched the session.
func (m *machine) noteLiveQueued(f *match, message *shoalpb.Message, given bool, body uint64) {
	for _, r := range f.session.replays() {
		if f.isFor(r.sub) {
			m.noteQueuedFor(f.session, r, message, given, body)
		}
	}
}

// noteQueuedFor is noteLiveQueued for one replay.
func (m *machine) noteQueuedFor(s *session, r *replay, message *shoalpb.Message, given bool, body uint64) {
	before := r.live.Bytes()
	switch {
	case !m.rules.TracksLiveTopics:
		if topic.MatchOne(r.sub.filter.name, message.Topic) {
			r.live.Age(message.Topic)
			r.live.AddOfAnybody(message.Topic)
		}
	case !m.replayAwaits(r, message.Topic):
	case m.trimLiveTopics(s, r, message):
		name := r.live.Key(message.Topic)
		if r.live.Add(name, message.Publisher, m.applied, given); m.rules.OwedTopics {
			r.live.Queued(name, body)
			r.relyOnNewest(s)
		}
	}
	m.quotas.CountNoted(m.payerOf(s), r.live.Bytes()-before)
}

// trimLiveTopics makes r forget its live topics if they exceed liveTopicsLimit. It returns false if the
// topic of message is too large to be recorded at all.
func (m *machine) trimLiveTopics(s *session, r *replay, message *shoalpb.Message) bool {
	limit := m.liveTopicsLimit(s)
	// Quotas are updated only after all sessions have got the message, so check its size here.
	if live.Size(r.live.Key(message.Topic), message.Publisher) > limit && !r.live.Owes(message.Topic) {
		r.live.Forget(m.applied)
		return false
	}
	r.live.Bound(limit, m.applied)
	return true
}

// liveTopicsLimit returns how many bytes of live topics each replay of s may keep, and as many of owed
// topics. Many replays may wait for clients that are away, and all get the same messages. So each user
// has a quota, and above it each session keeps only a few topics.
func (m *machine) liveTopicsLimit(s *session) int {
	limit := live.MaxBytes
	if p := m.payerOf(s); p.Noted >= userLiveTopicsBytes && !m.quotas.MayNote(max(m.limits.HeldBytes/liveTopicsDivisor, minLiveTopicsBytes), p) {
		limit = sessionLiveTopicsBytes
	}
	return limit / len(s.extra.replays)
}

// noteLiveDropped records that a new message with RETAIN did not fit into the queue, in the replays
// that the copy f is for.
func (m *machine) noteLiveDropped(f *match, message *shoalpb.Message) {
	s := f.session
	if s.extra == nil || !m.rules.TracksLiveTopics {
		return
	}
	for _, r := range s.extra.replays {
		if f.isFor(r.sub) && m.replayAwaits(r, message.Topic) {
			m.noteMissedBy(s, r, message)
		}
	}
}

// noteMissedBy records that r has to bring a message, or a newer one, from a page that is read later.
func (m *machine) noteMissedBy(s *session, r *replay, message *shoalpb.Message) {
	m.touch(s)
	before := r.live.Bytes()
	if m.trimLiveTopics(s, r, message) {
		r.live.Missed(r.live.Key(message.Topic), message.Publisher, m.applied)
	}
	if m.rules.OwedTopics {
		r.live.Refused(r.live.Key(message.Topic))
	}
	m.quotas.CountNoted(m.payerOf(s), r.live.Bytes()-before)
}

// noteDroppedRetained tells the replays of s that a retained message was dropped from the queue: they have to
// bring its message if it is still retained. In format 12 they forget all their live topics for that.
func (m *machine) noteDroppedRetained(s *session, dropped *queue.Ref) {
	if !m.rules.TracksLiveTopics {
		return
	}
	if m.rules.OwedTopics {
		m.notePushedOut(s, dropped)
		return
	}
	for _, r := range s.replays() {
		m.quotas.CountNoted(m.payerOf(s), -r.live.Bytes())
		r.live.Forget(m.applied)
	}
}

// noteLatest tells the replays of s whether the latest message of a topic has RETAIN. Call it for each such message, and
// for each other one that was queued.
func (m *machine) noteLatest(s *session, message *shoalpb.Message) {
	if !m.rules.PlainReplacesRetained || !s.hasReplays() {
		return
	}
	m.touch(s)
	hash, limit := live.HashOf(message.Topic), plainTopicsFactor*m.liveTopicsLimit(s)
	for _, r := range s.extra.replays {
		if !topic.MatchOne(r.sub.filter.name, message.Topic) {
			continue
		}
		before := r.live.Bytes()
		if message.Retain {
			r.live.RemovePlain(hash)
		} else {
			r.live.AddPlain(hash, limit)
		}
		m.quotas.CountNoted(m.payerOf(s), r.live.Bytes()-before)
	}
}

// mustQueueQoS0 reports whether a message whose effective QoS is 0 must go through the session's
// queue. It must if other QoS 0 messages wait there, or if a replay has not reached its topic.
func (m *machine) mustQueueQoS0(s *session, name string) bool {
	if !s.attached() {
		return false
	}
	if s.queue.MayHaveQoS0() {
		return true
	}
	return s.extra != nil && slices.ContainsFunc(s.extra.replays, func(r *replay) bool { return m.replayAwaits(r, name) })
}
