package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file keeps dead letters: the messages that the target of a connector has rejected. They are the queue of a second session,
// which nobody opens. Operators know them by their numbers in that queue.

// setAside moves entries that were sent from the queue of s to that of its rejected messages. The command brings the
// messages, because those of the entries may have been evicted from memory. The caller has touched s.
//
// Messages for which there is no room are dropped, so that they do not hold up good ones. Only a queue that blocks
// must lose nothing: then the command is refused.
func (m *machine) setAside(s *session, entries []*shoalpb.ConnectorEntry) *shoalpb.Answer {
	removed := 0
	if dead := m.sessions.byClient[s.connector().DeadLetters()]; dead != nil {
		if removed = dead.queue.Removed(); s.queue.Blocks() && m.queues.SetAsideLimit(m.handle(s), m.handle(dead), removed) != "" {
			return refuse(shoalpb.Code_CODE_QUOTA)
		}
	}
	for _, e := range entries {
		if e.Seq != 0 { // otherwise it has come to a bridge from the other broker
			if s.queue.FindSent(e.Seq) == nil {
				continue
			}
			m.queues.Finish(m.handle(s), e.Seq, backlog.Acked)
		}
		dead := m.deadLettersOf(s)
		if limit := m.queues.SetAsideLimit(m.handle(s), m.handle(dead), removed); limit == "" || s.queue.Blocks() {
			m.forceEntry(dead, backlog.Entry{Message: e.Message, Flag: 1})
		} else {
			m.queues.Refuse(m.handle(dead), e.Message, limit)
		}
	}
	m.queues.Advance(m.handle(s), 0)
	return nil
}

// deadLettersOf returns the session with the rejected messages of s, and creates it if there is none. The caller has touched s.
func (m *machine) deadLettersOf(s *session) *session {
	state := s.connector()
	// Before the name is chosen, because a client of an older version may have a session with that name.
	if dead := m.sessions.byClient[state.DeadLetters()]; state.DeadLetters() != "" && dead != nil && dead.durable {
		return dead
	}
	if state.DeadLetters() == "" {
		state.SetDeadLetters(m.nameInSlot(s, s.client+"/set-aside-", func(string) bool { return true }))
	}
	return m.createReserved(state.DeadLetters(), m.payerOf(s).User, backlog.SetAsideLimits())
}

// takeBack finishes messages that were set aside. For ACTION_RETRY it queues them again, with new numbers, unless
// they could push others off the disk.
func (m *machine) takeBack(s *session, c *shoalpb.ConnectorCommand) *shoalpb.Answer {
	dead, retry := m.sessions.byClient[s.connector().DeadLetters()], c.Action == shoalpb.ConnectorCommand_ACTION_RETRY
	if dead == nil {
		return nil
	}
	if retry && !m.queues.MayTakeBack(m.handle(s), c.SizeVT()) {
		return refuse(shoalpb.Code_CODE_QUOTA)
	}
	removed := m.queues.RemoveRecords(m.handle(dead), c.Entries)
	for i, e := range c.Entries {
		inHead := dead.queue.Find(e.Seq) != nil
		if inHead && retry {
			m.queues.Finish(m.handle(dead), e.Seq, backlog.Acked)
		} else if inHead {
			m.queues.Lose(m.handle(dead), e.Seq, loss.Discarded)
		}
		if retry && (inHead || removed[i]) { // it has just left another queue, and so needs no room
			m.forceEntry(s, backlog.Entry{Message: e.Message, Flag: 1})
		}
	}
	return nil
}
