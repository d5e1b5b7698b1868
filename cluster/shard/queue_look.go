package shard

import "github.com/shoalmq/shoal/cluster/shard/queue"

// This file has what the leader needs to show a whole queue to an operator, and to say what a Cut would remove.

// QueueView is the outline of a queue at one moment.
type QueueView struct {
	// Entries up to SentHi may have been sent. The first record of Tail will get NextSeq.
	SentHi, NextSeq uint64
	Tail            Tail
	// Frozen: a Cut or Skip would do nothing now.
	Frozen bool
}

// QueueView describes the queue of a client. It is empty if there is none.
func (m *machine) QueueView(client string) (v QueueView) {
	if s := m.sessions.byClient[client]; s != nil {
		v.SentHi, v.NextSeq, v.Frozen = s.queue.SentHi, s.queue.NextSeq, m.tailsAreFrozen()
		v.Tail, _ = m.Tail(client)
	}
	return v
}

// Cuttable visits the entries of a head that a Cut may remove, behind the entry after, with their times on the shard's
// clock. It reports whether it has reached the end of the head.
func (m *machine) Cuttable(client string, after uint64, yield func(seq, at uint64) bool) bool {
	s := m.sessions.byClient[client]
	if s == nil {
		return true
	}
	for seq, r := s.queue.Next(max(after, s.queue.SentHi)+1, false); r != nil; seq, r = s.queue.Next(seq+1, false) {
		if r.Flag&queue.Value == 0 && !yield(seq, r.Body.At) {
			return false
		}
	}
	return true
}
