package shard

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
)

// This file lets the leader find the queued messages whose topics have a control character.

// NextMessages calls f with the oldest message in the queue of each client. name is empty if the message is not in memory, and
// body is its number.
func (m *machine) NextMessages(f func(client, name string, body uint64)) {
	for client, s := range m.sessions.byClient {
		if s.queue.Len() == 0 || m.roleOf(s) != backlog.Client || !m.Owns(client) {
			continue
		}
		if r := s.queue.Find(s.queue.First()); r != nil && r.Body != nil {
			f(client, r.Body.Message.GetTopic(), r.Body.Seq)
		}
	}
}
