package retainedsend

import (
	"slices"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Since format 13, a send is complete even if the session's queue overflows:
//
//   - Live messages do not push its entries out of the queue (queue.Value).
//   - It gets a page each time the client has read through the queue, even if the queue is still full (busyQueueRoom).
//   - If the latest message of a topic was dropped after its page was read, the send owes the topic and reads it again.

// ValueFlag returns queue.Value, which protects an entry from being dropped, for a live message that replaces a retained one.
// It returns 0 if such entries fill half of the queue already, so that room is left for the newest messages.
func (t *Store) ValueFlag(s Session) queue.Flag {
	if !t.rules.ProtectedValues {
		return 0
	}
	l := t.queues.Limits(s.Queue)
	if values, bytes := s.Queue.UnsentValues(); values > l.Messages/2 || bytes > l.Bytes/2 {
		return 0
	}
	return queue.Value
}

// NotePushedOut says that a retained message was dropped from the queue. The sends have to bring it if it is still retained.
// In format 12 they forget all their live topics for that.
func (t *Store) NotePushedOut(x *State, dropped *queue.Ref) {
	if !t.rules.TracksLiveTopics {
		return
	}
	for _, r := range x.list() {
		before := r.live.Bytes()
		if t.rules.OwedTopics {
			r.live.PushedOut(dropped.Body.Seq, dropped.Flag&queue.Value != 0, *t.index)
			t.charge(x, r.live.Bytes()-before)
		} else {
			t.charge(x, -before)
			r.live.Forget(*t.index)
		}
	}
}

// missingTopics returns the topics that the send will owe after a page. ok is false if it cannot record them: then the page
// has to be read again.
func (t *Store) missingTopics(x *State, p *Page) (names []string, ok bool) {
	r, c := p.send, p.proposed
	if !t.rules.OwedTopics || r.group != AllRegisters {
		return nil, true
	}
	last, all := c.NextAfter, c.NextGroup == 0
	if p.passed < len(c.Messages) {
		if p.passed == 0 {
			return nil, true
		}
		last, all = c.Messages[p.passed-1].Topic, false
	}
	return r.live.Lacks(c.ReadIndex, func(name string) bool { return all || topic.CompareNames(name, last) <= 0 }, t.liveTopicsLimit(x))
}

func (t *Store) isOwedPage(c *shoalpb.Page) bool { return c.Group == OwedTopics && t.rules.OwedTopics }

// isSettled reports whether a page of owed topics settles one. It does not if another message of the topic was dropped after
// the page was requested.
func isSettled(r *send, c *shoalpb.Page, name string) bool {
	return r.live.Owes(name) && !r.live.Find(name).IsMissed(c.ReadIndex)
}

func settledMessages(r *send, c *shoalpb.Page) []*shoalpb.Message {
	return slices.DeleteFunc(slices.Clone(c.Messages), func(message *shoalpb.Message) bool {
		return !isSettled(r, c, message.Topic) || !slices.Contains(c.Topics, message.Topic)
	})
}

// finishOwedPage is FinishPage for owed topics.
func (t *Store) finishOwedPage(x *State, r *send, c *shoalpb.Page) (wasLast bool) {
	noted := r.live.Bytes()
	for _, name := range c.Topics {
		if isSettled(r, c, name) {
			r.live.Passed(name)
		}
	}
	t.charge(x, r.live.Bytes()-noted)
	r.owedFirst = false
	return r.group == OwedTopics && t.finishPass(x, r)
}

// finishPass ends a send that has passed all topics. If it still owes some, or relies on records, it moves behind the session's
// other sends instead.
func (t *Store) finishPass(x *State, r *send) (wasLast bool) {
	if own := r.sub.Row.Filter; !r.live.OwesAny() && r.tailTo == 0 {
		return x.Has(own) && t.End(x, func(filter string) bool { return filter == own })
	}
	r.group = OwedTopics
	r.setAfter("")
	x.sends = append(slices.DeleteFunc(x.sends, func(other *send) bool { return other == r }), r)
	return false
}

// Owed returns up to most topics that a send with the group OwedTopics has to come back to.
func (x *State) Owed(id uint64, most int) []string {
	if r := x.find(id); r != nil {
		return r.live.Owed(most)
	}
	return nil
}
