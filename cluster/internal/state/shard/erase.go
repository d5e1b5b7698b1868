package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/spool"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Apply cannot search for the messages of a topic, because many are only in files. So the leader finds them (erase_search.go),
// and an Erase names them.

func (m *machine) applyErase(c *shoalpb.Erase) {
	if m.queues.IsFrozen() {
		return
	}
	for _, x := range c.Retained {
		m.retained.Erase(x.Topic, x.Body)
	}
	for _, x := range c.Queues {
		if s := m.sessions.byClient[x.Client]; s != nil && s.durable {
			m.queues.EraseEntries(m.handle(s), x, c.InFlight || !s.mayHaveConnection())
			m.sends.NoteMoved(s.sends(), false)
			m.settle()
		}
	}
	if c.Part != nil {
		m.erasePart(c.Part)
	}
	if c.Finishes {
		m.sends.Cache().Clear()
		m.file.Changed()
		m.erasedIndex = m.applied
	}
}

// mayHaveConnection reports whether a node may have the sent entries of s, also one that is in its grace or about to connect.
func (s *session) mayHaveConnection() bool { return s.owner != nil || s.pendingBid() != nil }

func (m *machine) erasePart(c *shoalpb.ErasedPart) {
	s := m.sessions.byClient[c.Client]
	records := m.spoolOf(s)
	if records == nil || records.ID() != c.Spool {
		return
	}
	switch m.touch(s); {
	case len(c.Records) == 0:
		records.Seal()
	case s.history() == nil:
		m.queues.ErasePart(m.handle(s), c)
	default:
		m.histories.Erase(s.history(), c)
	}
}

// spoolOf returns the history or the tail of s, nil if it has neither. s may be nil.
func (m *machine) spoolOf(s *session) *spool.Spool {
	if h := s.history(); h != nil {
		return m.spools.Find(h.Spool())
	}
	if s == nil || !s.queue.HasTail() {
		return nil
	}
	id, _ := s.queue.TailUsage()
	return m.spools.Find(id)
}

// ErasedIndex returns the index of the last entry that has finished an erase, or 0. Files should have nothing that was removed before it.
func (m *machine) ErasedIndex() uint64 { return m.erasedIndex }
