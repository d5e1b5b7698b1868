package shard

import (
	"maps"
	"slices"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// A queue with QUEUE_POLICY_BLOCK accepts messages beyond its own limits. The leader tells all nodes
// that the queue is full, and they hold back the next messages of its publishers. So the queue exceeds
// its limits by the messages that were in transit. The set of full queues is not replicated: after a
// restart, a queue enters it again with its next message.

// blockingBytes bounds what Blocking returns.
const blockingBytes = 256 << 10

func (s *session) blocks() bool {
	return s.extra != nil && s.extra.limits != nil && s.extra.limits.policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK
}

// isBlocking reports whether publishers have to wait for s. They also wait shortly before the limit for
// all queues is reached, because messages beyond that limit are dropped.
func (m *machine) isBlocking(s *session) bool {
	if !s.blocks() || s.queued() == 0 {
		return false
	}
	l := m.limitsOf(s)
	switch {
	case s.queued() >= l.messages || s.queuedBytes() >= l.bytes:
		return true
	case s.tail() != nil:
		return m.isTailBlocking(s)
	}
	return m.queueRoom(s) < s.queue.Len()/4
}

// updateBlocking updates blocking after a change of the queue of s.
func (m *machine) updateBlocking(s *session) {
	_, was := m.blocking[s.client]
	is := m.isBlocking(s)
	switch {
	case is == was:
		return
	case is:
		m.blocking[s.client] = struct{}{}
	default:
		delete(m.blocking, s.client)
	}
	if m.eff != nil {
		m.eff.BlockingMoved = true
	}
}

// Blocking returns the sessions for which publishers have to wait, with the Topic Filters that fill their queues. Each
// filter is named once.
func (m *machine) Blocking() (list []*shoalpb.Starved) {
	size, named := 0, map[*filter]bool{}
	for _, client := range slices.Sorted(maps.Keys(m.blocking)) {
		s := m.sessions.byClient[client]
		if s == nil || !m.isBlocking(s) {
			continue
		}
		one := &shoalpb.Starved{Client: client, Blocks: true}
		for _, sub := range s.subs {
			if sub.options.qos() > 0 && !named[sub.filter] {
				named[sub.filter] = true
				one.Filters = append(one.Filters, sub.filter.name)
			}
		}
		if len(one.Filters) > 0 || s.attached() { // a connected client may be a publisher, too
			list = append(list, one)
			size += one.SizeVT()
		}
		if size > blockingBytes {
			break
		}
	}
	return list
}
