package shard

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Since format 13, a replay is complete even if the session's queue overflows:
//
//   - Newer messages do not push its entries out of the queue (queue.Value).
//   - It gets a page each time the client has read through the queue, even if the queue is still full
//     (busyQueueRoom).
//   - If the latest message of a topic was dropped after its page was read, the replay owes the topic
//     and reads it again.

// OwedTopics is the group of a replay that has passed all topics and owes some, and of a page with owed topics.
const OwedTopics = AllRegisters - 1

// valueFlag returns queue.Value, which protects an entry from being dropped, for a live message that
// replaces a retained one in a replay. It returns 0 if such entries fill half of the queue already, so
// that room is left for the newest messages.
func (m *machine) valueFlag(s *session) queue.Flag {
	if !m.rules.ProtectedValues {
		return 0
	}
	l := m.queues.Limits(m.handle(s))
	if values, bytes := s.queue.UnsentValues(); values > l.Messages/2 || bytes > l.Bytes/2 {
		return 0
	}
	return queue.Value
}

// busyQueueRoom is replayRoom for a queue that never gets short. There is room once the client has
// got past the entries that were queued at the replay's last page. force means that the queue is at its
// limit, and that the page may exceed it.
func (m *machine) busyQueueRoom(s *session, r *replay) (messages, bytes int, force bool) {
	if !m.rules.ForcedPages || s.owner == nil || !s.queue.HasPassed(r.nextSeq) {
		return 0, 0, false
	}
	l := m.queues.Limits(m.handle(s))
	messages, bytes = min(max(l.Messages/4, 1), maxReplayFill), max(l.Bytes/4, 1)
	if s.extra.dropped != r.dropped || s.queue.Blocks() {
		return messages, bytes, true
	}
	if l.Bytes-s.queue.Bytes() < r.neededBytes {
		return 0, 0, false
	}
	return min(messages, l.Messages-s.queue.Len()), min(bytes, l.Bytes-s.queue.Bytes()), false
}

// beginTurn records the end of the queue in all replays of s, for busyQueueRoom.
func (s *session) beginTurn() {
	for _, r := range s.extra.replays {
		r.nextSeq, r.dropped = s.queue.EndSeq(), s.extra.dropped
	}
}

// notePushedOut tells the replays of s that a retained message was dropped from the queue.
func (m *machine) notePushedOut(s *session, dropped *queue.Ref) {
	for _, r := range s.replays() {
		before := r.live.Bytes()
		r.live.PushedOut(dropped.Body.Seq, dropped.Flag&queue.Value != 0, m.applied)
		m.quotas.CountNoted(m.payerOf(s), r.live.Bytes()-before)
	}
}

// missingTopics returns the topics that r will owe after the first passed messages of a page. ok is
// false if r cannot record them: then the page has to be read again.
func (m *machine) missingTopics(s *session, r *replay, c *shoalpb.Page, passed int) (names []string, ok bool) {
	if !m.rules.OwedTopics || r.group != AllRegisters {
		return nil, true
	}
	last, all := c.NextAfter, c.NextGroup == 0
	if passed < len(c.Messages) {
		if passed == 0 {
			return nil, true
		}
		last, all = c.Messages[passed-1].Topic, false
	}
	return r.live.Lacks(c.ReadIndex, func(name string) bool { return all || topic.CompareNames(name, last) <= 0 }, m.liveTopicsLimit(s))
}

// addOwedPage adds the messages of owed topics to the session's queue. A topic stays owed if another of
// its messages was dropped after the page was requested.
func (m *machine) addOwedPage(s *session, r *replay, c *shoalpb.Page) {
	isSettled := func(name string) bool { return r.live.Owes(name) && !r.live.Find(name).IsMissed(c.ReadIndex) }
	taken, _ := m.selectFromPage(s, r, &shoalpb.Page{
		ReadIndex: c.ReadIndex,
		Messages: slices.DeleteFunc(slices.Clone(c.Messages), func(message *shoalpb.Message) bool {
			return !isSettled(message.Topic) || !slices.Contains(c.Topics, message.Topic)
		}),
	})
	if !m.enqueuePage(s, r, c, taken) {
		return
	}
	noted := r.live.Bytes()
	for _, name := range c.Topics {
		if isSettled(name) {
			r.live.Passed(name)
		}
	}
	m.quotas.CountNoted(m.payerOf(s), r.live.Bytes()-noted)
	if r.owedFirst = false; r.group == OwedTopics {
		m.finishPass(s, r)
	}
}

// finishPass ends a replay that has passed all topics. If it still owes some, or relies on records, it moves
// behind the session's other replays instead.
func (m *machine) finishPass(s *session, r *replay) {
	if !r.live.OwesAny() && r.tailTo == 0 {
		m.endReplay(s, r.sub)
		return
	}
	r.group = OwedTopics
	r.setAfter("")
	s.extra.replays = append(slices.DeleteFunc(s.extra.replays, func(x *replay) bool { return x == r }), r)
}

// Owed returns up to most topics that a replay with the group OwedTopics has to come back to.
func (m *machine) Owed(client string, id uint64, most int) []string {
	if s := m.sessions.byClient[client]; s != nil {
		if r := s.findReplay(id); r != nil {
			return r.live.Owed(most)
		}
	}
	return nil
}
