package shard

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/shard/body"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// enqueue gives an entry to a session if its queue's limits and policy let it,
// and reports whether it was refused for the publisher to know.
func (m *model) enqueue(s *modelSession, e *modelEntry) (rejected bool) {
	messages, bytes := m.limitsOf(s)
	if !m.mayQueue(s, 0) {
		messages = min(messages, len(s.queue))
	}
	size := func(list []*modelEntry) (sum int) {
		for _, e := range list {
			sum += body.ContentBytes(e.message)
		}
		return sum
	}
	fits := func(list []*modelEntry) bool {
		return len(list) < messages && size(list)+body.ContentBytes(e.message) <= bytes
	}
	sent := slices.Clone(s.queue)
	sent = slices.DeleteFunc(sent, func(e *modelEntry) bool { return e.seq > s.sentHi })
	policy := s.limits.GetPolicy()
	if policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK {
		if !m.mayQueue(s, 0) {
			s.dropped++
			return false
		}
		fits = func([]*modelEntry) bool { return true }
	}
	// A message that is larger than all that may wait gets in only if everything before it has expired.
	for begun := false; !fits(s.queue) && !(begun && len(s.queue) == 0); begun = true {
		i := slices.IndexFunc(s.queue, func(e *modelEntry) bool { return e.seq > s.sentHi })
		expired := i >= 0 && s.queue[i].until <= m.clock
		oldest := policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST && fits(sent)
		if i < 0 || !expired && !oldest {
			s.dropped++
			return policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
		}
		if !expired {
			s.dropped++
			m.forgetLive(s, s.queue[i])
		}
		s.queue = slices.Delete(s.queue, i, i+1)
		if fits(s.queue) {
			s.renumber()
		}
	}
	s.seq++
	e.seq = s.seq
	s.queue = append(s.queue, e)
	m.advance(s, 0)
	return false
}

func (m *model) limitsOf(s *modelSession) (messages, bytes int) {
	messages, bytes = int(m.limits.QueueMessages), int(m.limits.QueueBytes)
	if l := s.limits; l != nil {
		if l.Messages > 0 {
			messages = int(l.Messages)
		}
		if l.Bytes > 0 {
			bytes = int(l.Bytes)
		}
	}
	return messages, bytes
}

// renumber closes the gaps between unsent entries when they are many.
func (s *modelSession) renumber() {
	if len(s.queue) == 0 {
		return
	}
	next := max(s.sentHi, s.queue[0].seq-1, max(s.unseen, 1)-1)
	unsent := 0
	for _, e := range s.queue {
		unsent += isSet(e.seq > s.sentHi)
	}
	if gaps := int(s.seq-next) - unsent; gaps <= max(unsent, 64) {
		return
	}
	for _, e := range s.queue {
		if e.seq > next {
			next++
			e.seq = next
		}
	}
	s.seq = next
}
