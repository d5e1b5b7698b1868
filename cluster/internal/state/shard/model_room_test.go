package shard

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/body"
	"github.com/shoalmq/shoal/cluster/logformat"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// setLoan changes a loan. One that ends shrinks to the least with which the queue fits, if new messages would be dropped.
func (m *model) setLoan(s *modelSession, loan uint32) {
	policy := s.limits.GetPolicy()
	dropsNew := policy == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW || policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
	if loan > 0 || m.format < logformat.FormatShortages || !dropsNew {
		s.loan, s.loanEnded = loan, false
		return
	}
	messages, bytes := m.limitsOf(s)
	queued := 0
	for _, e := range s.queue {
		queued += body.ContentBytes(e.message)
	}
	for average := max(queued/max(len(s.queue), 1), 1); !s.loanEnded && s.loan > 0; s.loan-- {
		if less := int(s.loan) - 1; len(s.queue) > messages+less || queued > bytes+less*average {
			break
		}
	}
	s.loanEnded = s.loan > 0
}

// enqueue gives an entry to a session if its queue's limits and policy let it,
// and reports whether it was refused for the publisher to know.
func (m *model) enqueue(s *modelSession, e *modelEntry) (rejected bool) {
	if m.isLight(e) {
		if e.share != "" && !m.attached(s) {
			s.dropped++
		} else {
			m.addEntry(s, e)
		}
		return false
	}
	m.expireForRoom(s, e)
	messages, bytes := m.limitsOf(s)
	if m.format >= logformat.FormatLoans && body.ContentBytes(e.message) <= bytes {
		queued := 0
		for _, e := range s.queue {
			queued += body.ContentBytes(e.message)
		}
		if s.loanEnded && len(s.queue) < messages && queued+body.ContentBytes(e.message) <= bytes {
			s.loan, s.loanEnded = 0, false
		}
		if m.attached(s) && !m.isCrowded() && s.hasOwnLimits() {
			messages, bytes = messages+int(s.loan), bytes+int(s.loan)*(queued/max(len(s.queue), 1))
		}
		messages, bytes = max(messages, len(s.queue)), max(bytes, queued)
	}
	had, credit := len(s.queue), m.format >= logformat.FormatFlow && s.dropsOldest() && !m.mayQueue(s, 0)
	owes := credit || m.format >= logformat.FormatFlow && !m.hasShare(s, 0) && m.allQueued() <= m.queueBudget()+2*len(m.sessions)
	if !credit && !m.mayQueue(s, 0) {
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
	sent = slices.DeleteFunc(sent, func(e *modelEntry) bool { return e.seq > s.sentHi && !e.value })
	policy := s.limits.GetPolicy()
	if policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK {
		if !m.mayQueue(s, 0) && m.format < logformat.FormatLastWord {
			s.dropped++
			return false
		}
		fits = func([]*modelEntry) bool { return true }
	}
	// A message that is larger than all that may wait gets in only if everything before it has expired.
	for begun := false; !fits(s.queue) && !(begun && len(s.queue) == 0); begun = true {
		i := slices.IndexFunc(s.queue, func(e *modelEntry) bool { return e.seq > s.sentHi })
		expired := i >= 0 && s.queue[i].until <= m.clock
		oldest := policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT && fits(sent)
		if oldest && !expired {
			i = slices.IndexFunc(s.queue, func(e *modelEntry) bool { return e.seq > s.sentHi && !e.value })
			expired = i >= 0 && s.queue[i].until <= m.clock
		}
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
	m.debt += boolToInt(owes && len(s.queue) == had)
	m.addEntry(s, e)
	return false
}

func (m *model) expireForRoom(s *modelSession, e *modelEntry) {
	messages, bytes := m.limitsOf(s)
	for _, queued := range s.queue {
		bytes -= body.ContentBytes(queued.message)
	}
	if m.format >= logformat.FormatLoans && s.hasOwnLimits() && (len(s.queue) >= messages || body.ContentBytes(e.message) > bytes) {
		m.removeExpired(s)
	}
}

func (m *model) removeExpired(s *modelSession) {
	had := len(s.queue)
	s.queue = slices.DeleteFunc(s.queue, func(e *modelEntry) bool {
		return m.loading == nil && e.until <= m.clock && (e.seq > s.sentHi || e.qos == 1 && !m.attached(s) && s.bid == nil)
	})
	if len(s.queue) < had {
		s.renumber()
	}
}

func (s *modelSession) hasOwnLimits() bool {
	return s.limits != nil && !proto.Equal(s.limits, &shoalpb.QueueLimits{})
}

func (m *model) addEntry(s *modelSession, e *modelEntry) {
	s.seq++
	e.seq = s.seq
	s.queue = append(s.queue, e)
	m.advance(s, 0)
}

// isLight tells whether an entry counts for no limit.
func (m *model) isLight(e *modelEntry) bool {
	return m.format >= logformat.FormatLightQueues && e.qos == 0 && e.value
}

// charged counts the entries that are not light.
func (m *model) charged(s *modelSession) (n int) {
	for _, e := range s.queue {
		n += boolToInt(!m.isLight(e))
	}
	return n
}

func (s *modelSession) dropsOldest() bool {
	return s.limits.GetPolicy() == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
}

func (m *model) queueBudget() int { return cmp.Or(m.budget, int(m.limits.Queued)) }

// allQueued counts the entries of all queues, as they were before the message that sessions are getting.
func (m *model) allQueued() (all int) {
	if m.queued == nil {
		m.countQueued()
		defer func() { m.queued = nil }()
	}
	for _, n := range m.queued {
		all += n
	}
	return all
}

func (m *model) isCrowded() bool { return m.allQueued() >= m.queueBudget()-m.queueBudget()/8 }

func (m *model) roomOf(of *modelSession) int {
	durable := 0
	for _, s := range m.sessions {
		durable += boolToInt(s.durable)
	}
	part := int(m.limits.Queued)
	return max(min(max(max(part/6, min(part, 4096))/max(durable, 1), 4), 100), int(of.limits.GetReserved()))
}

func (m *model) setBudget(c *shoalpb.Budget) {
	if m.format >= logformat.FormatFlow {
		m.budget = int(c.Queued)
		m.debt += min(int(c.Reclaim), max(m.allQueued()-m.debt-m.queueBudget()+m.queueBudget()/16, 0))
		m.payDebt()
	}
}

// payDebt takes each entry from the longest queue of the payer that is furthest over its rooms.
func (m *model) payDebt() {
	if m.debt > 0 && !m.isCrowded() {
		m.debt = 0
	}
	if m.debt <= len(m.sessions)/8 {
		return
	}
	for ; m.debt > 0; m.debt-- {
		over, ofPayer := map[*modelSession]int{}, map[uint64]int{}
		for _, s := range m.sessions {
			unsent := 0
			for _, e := range s.queue {
				unsent += boolToInt(e.seq > s.sentHi) - boolToInt(m.isLight(e))
			}
			if s.durable && s.dropsOldest() && unsent > m.roomOf(s) {
				over[s] = unsent - m.roomOf(s)
				ofPayer[s.payer] += over[s]
			}
		}
		if len(over) == 0 {
			continue
		}
		s := slices.MinFunc(slices.Collect(maps.Keys(over)), func(a, b *modelSession) int {
			return cmp.Or(ofPayer[b.payer]-ofPayer[a.payer], cmp.Compare(a.payer, b.payer), over[b]-over[a], cmp.Compare(a.client, b.client))
		})
		i := slices.IndexFunc(s.queue, func(e *modelEntry) bool { return e.seq > s.sentHi && !m.isLight(e) })
		if s.queue[i].until > m.clock {
			s.dropped++
			m.forgetLive(s, s.queue[i])
		}
		s.queue = slices.Delete(s.queue, i, i+1)
		s.renumber()
	}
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
	for _, e := range s.queue {
		if m.isLight(e) {
			messages, bytes = messages+1, bytes+body.ContentBytes(e.message)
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
		unsent += boolToInt(e.seq > s.sentHi)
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

func (m *model) setQueueLimits(c *shoalpb.SetQueueLimits) *shoalpb.Answer {
	if m.loading != nil {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	s := m.catchUp(c.Client)
	if s == nil || !s.durable || s.owner != nil {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	own := cmp.Or(s.limits, &shoalpb.QueueLimits{})
	s.limits, s.laterLimits = proto.CloneOf(own), cmp.Or(s.laterLimits, own)
	if s.limits.Messages = *c.Messages; c.Bytes != nil {
		s.limits.Bytes, s.limits.Policy = *c.Bytes, *c.Policy
	}
	return nil
}

func (m *model) endOperatorLimits(s *modelSession) {
	var bytes uint64
	for _, e := range s.queue {
		bytes += uint64(boolToInt(!m.isLight(e)) * body.ContentBytes(e.message))
	}
	if l := s.laterLimits; l != nil && (l.Messages == 0 || uint64(m.charged(s)) < l.Messages) && (l.Bytes == 0 || bytes < l.Bytes) {
		s.limits, s.laterLimits = l, nil
	}
}
