package shard

import (
	"cmp"
	"slices"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/shard/body"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file decides how long heads are, and which queues get a tail. limits.go explains the constants.

// tailSizes are the sizes in force. They follow from the Limits and the disk budget.
type tailSizes struct {
	// headMessages is 0 if no tail may start.
	headMessages, headBytes                 int
	blockBytes, partBytes, openBytes, tails uint64
}

// updateTailSizes must follow each change of the Limits or the disk budget. A full budget drops a head and a part at a
// time, so both are small compared with it.
func (m *machine) updateTailSizes() {
	l, budget := &m.limits, cmp.Or(m.tails.budget, NoLimit)
	open := min(cmp.Or(l.OpenBytes, 2*defaultPartBytes), maxLimit)
	part := cmp.Or(l.PartBytes, min(defaultPartBytes, max(budget/32, minPartBytes)))
	m.tails.sizes = tailSizes{
		headBytes:  int(min(cmp.Or(l.HeadBytes, min(max(open, defaultPartBytes), maxHeadBytes, max(budget/16, minPartBytes))), maxLimit)),
		blockBytes: min(cmp.Or(l.BlockBytes, defaultBlockBytes), part, open),
		partBytes:  part,
		openBytes:  open,
		tails:      min(cmp.Or(l.Tails, max(open/minPartBytes, minTails)), maxTails),
	}
	if m.tails.budget > 0 { // which implies format 14
		m.tails.sizes.headMessages = int(min(l.HeadMessages, maxLimit))
	}
}

// headLimit returns how many unsent entries s may have before it needs a tail. Heads get shorter as the limit for all
// queues comes near, so that they never reach it.
func (m *machine) headLimit(s *session) int {
	most := min(cmp.Or(m.limits.HeadMessages, maxRefill), maxLimit)
	if m.limits.QueuedCountsTails { // a tail would save nothing of that limit
		return int(most)
	}
	budget := min(m.limits.Queued, m.queueBudget())
	free := quota.Free(budget-budget/8, m.quotas.Total().Entries())
	if s.attached() {
		return int(min(most, max(free/attachedHeadDivisor, m.refillShare())))
	}
	return int(min(most, max(free/headDivisor, minHead)))
}

// refillShare returns up to how many unsent entries each tail may refill its head. All together take a quarter of the
// limit for all queues.
func (m *machine) refillShare() uint64 {
	return min(max(m.limits.Queued/4/uint64(len(m.tails.list)+1), minHead), maxRefill)
}

// needsTail reports whether s has no tail, and its head should not grow.
func (m *machine) needsTail(s *session) bool {
	sizes, n := &m.tails.sizes, s.queue.Len()
	if n == 0 || s.tail() != nil {
		return false
	}
	if m.isOutOfMemory(s) {
		return true
	}
	if n < min(minHead, sizes.headMessages) && s.queue.Bytes() < sizes.headBytes {
		return false
	}
	sent, sentBytes := s.queue.Sent()
	return s.queue.Bytes()-sentBytes >= sizes.headBytes || n-sent >= m.headLimit(s)
}

// isOutOfMemory reports whether the head of s is so near the limit for all queues that it would soon drop or block.
func (m *machine) isOutOfMemory(s *session) bool {
	n := s.queue.Len()
	return n > 0 && !m.limits.QueuedCountsTails && m.isBudgetNearlyFull() && m.memoryRoom(s) <= n/3+1
}

// comesFirst reports whether an operator has marked the queue of s as important.
func (s *session) comesFirst() bool {
	return s.reservedRoom(0) > 0 || s.blocks() || mqtt.IsConnector(s.client)
}

// mayStartTail reports whether a tail is free for s, and the disk has room for it. Some tails are kept for other users,
// for long queues, and for those that come first.
func (m *machine) mayStartTail(s *session) bool {
	if m.tails.sizes.headMessages == 0 || !s.durable || m.isPaused() {
		return false
	}
	most := m.tails.sizes.tails
	switch {
	case mqtt.IsConnector(s.client): // the configuration limits their number
		most = NoLimit
	case s.reservedRoom(0) > 0:
		most *= 2
	case !m.isLong(s):
		most -= most / 4
	}
	free := quota.Free(most, uint64(len(m.tails.list)))
	return free > 0 && quota.Left(free, m.tails.byUser[m.payerOf(s).User].tails) > 0 && m.diskRoom(s) > 0
}

// isLong reports whether the queue of s is long, or would be if it had dropped nothing.
func (m *machine) isLong(s *session) bool {
	n := uint64(s.queue.Len())
	if s.extra != nil {
		n += s.extra.dropped
	}
	return n >= uint64(min(longQueue, m.tails.sizes.headMessages))
}

// tailFor returns the tail that gets a new message for s, and starts it if that is due. It returns nil if the head gets
// the message. b is its body, or nil.
func (m *machine) tailFor(s *session, b *body.Body) *tail {
	if b != nil && b == m.evictable {
		return nil
	}
	if m.tails.sizes.headMessages > 0 && !m.unordered && m.needsTail(s) && m.mayStartTail(s) {
		return m.startTail(s)
	}
	return s.tail()
}

// startTails starts the tails that the sessions of copies need, in a fixed order.
//
// Heads share a message, but each tail has a copy, which stays in memory until the next checkpoint. So a message
// that goes to many tails already starts no more.
func (m *machine) startTails(copies []match, message *shoalpb.Message) {
	if m.tails.sizes.headMessages == 0 {
		return
	}
	var needy []*session
	var spilled uint64
	for i := range copies {
		switch s := copies[i].session; {
		case copies[i].qos == 0:
		case s.tail() != nil:
			spilled++
		case m.needsTail(s) && m.mayStartTail(s):
			needy = append(needy, s)
		}
	}
	if len(needy) == 0 {
		return
	}
	most := max(m.tails.sizes.openBytes/burstMessages/uint64(body.ContentBytes(message)+1), minSpilledCopies)
	if spilled >= most {
		needy = slices.DeleteFunc(needy, func(s *session) bool { return !s.comesFirst() })
	}
	slices.SortFunc(needy, func(a, b *session) int { return cmp.Or(cmp.Compare(b.queue.Len(), a.queue.Len()), byClient(a, b)) })
	for _, s := range needy {
		if s.tail() == nil && (spilled < most || s.comesFirst()) && m.mayStartTail(s) {
			m.startTail(s)
			spilled++
		}
	}
}
