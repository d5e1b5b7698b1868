package shard

import (
	"cmp"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file shows the leader the readers of this shard's sessions. Their histories may be in any shard.

// Reader is a subscription to a history at one moment.
type Reader struct {
	// Subscription is read only.
	Subscription *shoalpb.Subscription
	// Messages and Bytes are the room in its queue. Messages is 0 if it has to wait.
	Messages, Bytes int
	IsConnector     bool
	IsReplay        bool
	Client          string
	// Pins: a shortage stops the history's publishers rather than overtake it. AwayMs is how long its client has been offline. Only
	// AllReaders sets them.
	Pins   bool
	AwayMs uint64
}

// Readers returns the readers of a client, if it is connected.
func (m *machine) Readers(client string) (list []Reader) {
	s := m.sessions.byClient[client]
	if s == nil || !s.attached() {
		return nil
	}
	messages, bytes, low := m.queues.ReaderRoom(m.handle(s))
	for i, sub := range s.readers().All() {
		list = append(list, Reader{Subscription: sub, Messages: messages * boolToInt(low && s.connector().HasTurn(s.readers(), i)), Bytes: bytes, IsConnector: s.connector() != nil, Client: client})
	}
	if s.runsHistoryReplay() { // it waits for a client that has just unsubscribed from everything
		messages, bytes, low = m.queues.ReplayRoom(m.handle(s))
		list = append(list, Reader{Subscription: s.replayReader(), Messages: messages * boolToInt(low && len(s.subs) > 0), Bytes: bytes, IsReplay: true, Client: client})
	}
	return list
}

// ReadingClients returns the connected clients with readers or a replay of a history.
func (m *machine) ReadingClients() (clients []string) {
	m.sessions.withOwner.From("", func(s *session) bool {
		if s.attached() && s.readsHistories() {
			clients = append(clients, s.client)
		}
		return true
	})
	return clients
}

// AllReaders returns the readers of all sessions, connected or not, in no order. It does not say what room they have.
func (m *machine) AllReaders(now uint64) (list []Reader) {
	for s := range m.readers.sessions {
		if !m.Owns(s.client) { // a transfer of slots has made a copy
			continue
		}
		for _, sub := range s.readers().All() {
			list = append(list, Reader{
				Subscription: sub, IsConnector: s.connector() != nil, Client: s.client, Pins: m.pinsHistory(s, sub), AwayMs: m.handle(s).AwayMs(now),
			})
		}
	}
	return list
}

// Cursors visits the filters and cursors of a client's readers. Cursors are immutable.
func (m *machine) Cursors(client string, visit func(filter string, c *shoalpb.HistoryCursor)) {
	if s := m.sessions.byClient[client]; s != nil {
		for _, sub := range s.readers().All() {
			visit(sub.Filter, sub.History)
		}
	}
}

// Abandoned returns the oldest readers whose sessions have ended, and whose unread messages are not counted yet.
func (m *machine) Abandoned(limit int) (list []Reader) {
	all := m.Histories().Abandoned()
	for _, a := range all[:min(limit, len(all))] {
		list = append(list, Reader{Subscription: a.Subscription, IsConnector: a.IsConnector, Client: a.Client})
	}
	return list
}

// pinsHistory reports whether a shortage must not overtake a reader of s. A tenant's reader pins nothing, because that would
// take the disks from others, beyond the tenant's totals.
func (m *machine) pinsHistory(s *session, sub *shoalpb.Subscription) bool {
	c := sub.History
	return sub.Qos > 0 && (c.End == nil || c.Offset < *c.End) && m.handle(s).HoldsPublishers() && !m.isOfTenant(s)
}

// ReaderPins returns what the readers in this shard need: one pin for each name and id of a history, with the reader that is
// furthest behind. It has the copies that a transfer of slots has made, so that a reader is always in some shard.
func (m *machine) ReaderPins(now uint64) (list []*shoalpb.HistoryPin) {
	type key struct {
		name string
		id   uint64
	}
	byKey := map[key]*shoalpb.HistoryPin{}
	for s := range m.readers.sessions {
		for _, sub := range s.readers().All() {
			c := sub.History
			if !m.pinsHistory(s, sub) {
				continue
			}
			p := byKey[key{c.Name, c.Id}]
			if p == nil {
				p = &shoalpb.HistoryPin{Name: c.Name, Id: c.Id, Offset: c.Offset, SinceUs: c.SinceUs, Client: s.client}
				byKey[key{c.Name, c.Id}], list = p, append(list, p)
			}
			if p.SinceUs = min(p.SinceUs, c.SinceUs); cmp.Or(cmp.Compare(c.Offset, p.Offset), cmp.Compare(s.client, p.Client)) <= 0 {
				p.Offset, p.Client = c.Offset, s.client
			}
		}
	}
	for _, p := range list {
		s := m.sessions.byClient[p.Client]
		p.Rejects = s.queue.Policy() == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
		if p.AwayMs, p.Payer = m.handle(s).AwayMs(now), m.userHashOf(s); len(s.subs) == 0 {
			for _, sub := range s.readers().All() {
				p.Filters = append(p.Filters, sub.Filter)
			}
		}
	}
	return list
}
