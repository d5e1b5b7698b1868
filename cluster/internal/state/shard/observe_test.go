package shard

// This file has what only tests ask a machine.

// Attached visits the owner of each session that has one, in no order.
func (m *machine) Attached(yield func(client, node string, boot, conn uint64) bool) {
	for _, s := range m.sessions.byClient {
		if s.attached() && !yield(s.client, s.owner.node, s.owner.boot, s.conn) {
			return
		}
	}
}

// Stranded visits, in no order, detached sessions that may have unsent messages of a Shared
// Subscription. Connected members could get these messages instead: see Relieve.
func (m *machine) Stranded(yield func(client, share string) bool) {
	for b := range m.MemberBacklogs {
		if !b.Attached && !b.Refused && !yield(b.Client, b.Share) {
			return
		}
	}
}

// ReceivedPending returns whether the QoS 2 exchange of a Packet Identifier is released and
// still waits for targets, and whether conn owns the session.
func (m *machine) ReceivedPending(client string, conn uint64, id uint32) (pending, owner bool) {
	s := m.sessions.owned(client, conn)
	if s == nil {
		return false, false
	}
	return s.exchange(id, true) != nil, true
}
