package shard

import (
	"slices"

	"google.golang.org/protobuf/proto"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets an operator replay a range of a history into a client's session. The leader reads it as it does for a
// subscription to the history, but the session's ordinary subscriptions select the messages.
//
// A replay is a copy that the client has not asked for. So it is not among the session's readers: it counts for no limit, stops
// no publisher, and what retention takes from it is no loss.

// historyReplayFilter stands for the replay in a HistoryPage. No Topic Filter has U+0000.
const historyReplayFilter = "\x00replay"

func (s *session) historyReplay() *shoalpb.HistoryReplay {
	if s == nil || s.extra == nil {
		return nil
	}
	return s.extra.historyReplay
}

func (s *session) runsHistoryReplay() bool {
	r := s.historyReplay()
	return r != nil && r.State == shoalpb.HistoryReplay_STATE_RUNNING
}

// readsHistories reports whether the leader fills the queue of s from histories.
func (s *session) readsHistories() bool { return s.readers().Len() > 0 || s.runsHistoryReplay() }

// replayReader returns the subscription with which the leader reads the replay of s. As for live messages, a topic is taken to
// be allowed unless the queue knows otherwise.
func (s *session) replayReader() *shoalpb.Subscription {
	rules := append(slices.Clip(s.queue.ReceiveRules()), &shoalpb.ReceiveRule{Allow: true})
	return &shoalpb.Subscription{Filter: historyReplayFilter, History: s.historyReplay().Cursor, ReceiveRules: rules}
}

// applyHistoryReplay refuses a second replay while one runs, because their messages would mix.
func (m *machine) applyHistoryReplay(c *shoalpb.HistoryReplayCommand) *shoalpb.Answer {
	if m.sessions.loading != nil {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	s, next := m.catchUp(c.Client), &shoalpb.HistoryReplay{Cursor: c.Cursor, StartedUs: m.now.WallUs}
	switch isRunning := s.runsHistoryReplay(); {
	case s == nil || !s.durable || !mqtt.IsClient(c.Client), c.Cursor == nil && !isRunning:
		return refuse(shoalpb.Code_CODE_UNKNOWN_ID)
	case c.Cursor == nil:
		next = proto.CloneOf(s.historyReplay())
		next.State = shoalpb.HistoryReplay_STATE_CANCELLED
	case isRunning:
		return refuse(shoalpb.Code_CODE_KNOWN)
	}
	m.touch(s)
	s.ensureExtra().historyReplay = next
	return nil
}

// applyHistoryReplayPage is applyHistoryPage for a replay.
func (m *machine) applyHistoryReplayPage(s *session, c *shoalpb.HistoryPage) {
	if !s.runsHistoryReplay() || len(s.subs) == 0 || !proto.Equal(s.historyReplay().Cursor, c.From) {
		return
	}
	m.touch(s)
	r, done := proto.CloneOf(s.historyReplay()), false
	r.Cursor, done = m.takePage(s, c, func(message *shoalpb.Message) (entries, bytes int) {
		defer m.matcher.clear()
		copies := m.matchReplayed(s, message)
		for _, f := range copies { // without RETAIN, or a bridge would retain an old value
			m.forceEntry(s, backlog.Entry{Message: message, From: f.from, Flag: queue.Flag(f.qos), HeadOnly: true})
		}
		if r.ReachedUs = message.ReceivedUs; len(copies) > 0 {
			r.Queued++
		} else {
			r.Unmatched++
		}
		return len(copies), len(copies) * body.ContentBytes(message)
	})
	if done {
		r.State = shoalpb.HistoryReplay_STATE_DONE
	}
	s.extra.historyReplay = r
}

// matchReplayed returns the copies of a message for s alone, as matcher.match does. They have the QoS of their subscriptions, as
// for any reader of a history. A Shared Subscription counts as a plain one, so that no other member ever gets the message.
func (m *machine) matchReplayed(s *session, message *shoalpb.Message) []match {
	mt := m.matcher
	m.filters.plain.Match(message.Topic, mt.collect)
	for _, sub := range s.subs.shared() {
		if _, filter, _, _ := topic.ParseShare(sub.filter.name); topic.MatchOne(filter, message.Topic) {
			mt.filters = append(mt.filters, sub.filter)
		}
	}
	for _, f := range mt.filters {
		i, has := s.subs.find(f.name)
		if !has || s.subs[i].options&optNoLocal != 0 && s.client == message.Publisher {
			continue
		}
		sub := *s.subs[i]
		if ids := sub.from.List(); ids != nil {
			sub.from = &queue.Origin{IDs: ids}
		} else {
			sub.from = nil
		}
		mt.add(&sub, withHighestQoS, m.limits.SeparateCopies)
	}
	return mt.finish()
}

// withHighestQoS stands for a message that limits no subscription's QoS.
var withHighestQoS = &shoalpb.Message{Qos: 2}

// HistoryReplayCursors returns the cursors of the replays that run, in no order. It looks at all sessions.
func (m *machine) HistoryReplayCursors() (list []*shoalpb.HistoryCursor) {
	for _, s := range m.sessions.byClient {
		if s.runsHistoryReplay() {
			list = append(list, s.historyReplay().Cursor)
		}
	}
	return list
}
