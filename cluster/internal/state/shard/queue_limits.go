package shard

import (
	"math"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file lets an operator or the limits of a user change those of a queue, and the leader free what no client will get.

// applySetQueueLimits refuses a client that is connected, unless c begins or ends an inherited policy: its connection has the
// limits of the settings.
func (m *machine) applySetQueueLimits(c *shoalpb.SetQueueLimits) *shoalpb.Answer {
	if m.sessions.loading != nil || !mqtt.IsClient(c.Client) {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	s := m.catchUp(c.Client)
	if s != nil && s.durable && (m.queues.Inherit(m.handle(s), c) || s.owner != nil && m.queues.Disinherit(m.handle(s), c)) {
		return nil
	}
	if s == nil || !s.durable || s.owner != nil {
		return refuse(shoalpb.Code_CODE_STALE)
	}
	m.touch(s)
	m.queues.SetOperatorLimits(m.handle(s), c)
	return nil
}

func (m *machine) applyLimitsUpdate(c *shoalpb.LimitsUpdate) {
	for _, u := range c.Queues {
		if s := m.sessions.byClient[u.Client]; s != nil && s.followsUserLimits() && m.userHashOf(s) == u.Payer {
			m.touch(s)
			m.queues.UpdateLimits(m.handle(s), u)
			m.settle()
		}
	}
	for _, q := range c.Tenants {
		m.applyTenantQuota(q)
	}
	m.noteRoomMoved() // stops depend on the policies
}

// followsUserLimits leaves out the sessions of connectors and histories, and the queues that a node keeps in memory.
func (s *session) followsUserLimits() bool { return s.durable && mqtt.IsClient(s.client) }

// OutdatedLimits returns the queues that lack the limits which the cluster stores for their users, or have former ones.
func (m *machine) OutdatedLimits(of shoalpb.StoredQueueLimits) (list []*shoalpb.QueueUpdate) {
	search := m.queues.NewLimitsSearch(of)
	for client, s := range m.sessions.byClient {
		if !s.followsUserLimits() {
			continue
		}
		if u := search.Update(&s.queue, m.userHashOf(s)); u != nil {
			u.Client, list = client, append(list, u)
		}
	}
	return list
}

func (m *machine) applyPurge(c *shoalpb.Purge) {
	for _, client := range c.Clients {
		if s := m.sessions.byClient[client]; s != nil {
			m.queues.RemoveExpired(m.handle(s))
			m.settle()
		}
	}
}

func (m *machine) applyRulesVersion(c *shoalpb.RulesStamp) { m.queues.SetRulesVersion(c.Version) }

func (m *machine) applyRulesUpdate(c *shoalpb.RulesUpdate) {
	m.queues.SetRulesVersion(c.Version)
	for _, u := range c.Queues {
		if s := m.sessions.byClient[u.Client]; s != nil {
			m.queues.UpdateRules(m.handle(s), u)
			m.settle()
		}
	}
	m.noteRoomMoved() // stops have the rules
}

// OutdatedQueue is a queue whose receive rules the leader has to check.
type OutdatedQueue struct {
	Client string
	backlog.KnownRules
	// MayHaveChanged is the answer about its receiver. Subscriptions, with their filters and QoS, are set only then.
	MayHaveChanged bool
	Subscriptions  []*shoalpb.Subscription
}

// OutdatedRules returns the queues whose receive rules lack a version, and those whose clients' rights may have changed. It leaves
// out those that cannot be renewed.
func (m *machine) OutdatedRules(version uint64, mayHaveChanged func(*shoalpb.Receiver) bool) (list []OutdatedQueue) {
	for client, s := range m.sessions.byClient {
		q := OutdatedQueue{Client: client, KnownRules: s.queue.KnownRules()}
		if q.Receiver == nil {
			continue
		}
		if q.MayHaveChanged = mayHaveChanged(q.Receiver); q.MayHaveChanged {
			for _, sub := range s.subs {
				q.Subscriptions = append(q.Subscriptions, &shoalpb.Subscription{Filter: sub.filter.name, Qos: uint32(sub.options.qos())})
			}
		}
		if q.MayHaveChanged || len(q.Rules) > 0 && q.Version != version {
			list = append(list, q)
		}
	}
	return list
}

// RulesVersion returns the version of the access rules that the shard takes to be in force, 0 for none.
func (m *machine) RulesVersion() uint64 { return m.queues.RulesVersion() }

// StoppedByExpired returns the clients whose queues make publishers wait, and have expired messages at the time now.
func (m *machine) StoppedByExpired(now uint64) (clients []string) {
	for client := range m.hints.stopping {
		if s := m.sessions.byClient[client]; s != nil && m.handle(s).HasExpired(now, math.MaxInt) {
			clients = append(clients, client)
		}
	}
	return clients
}

// CrowdedByExpired returns the clients with an expired message among their oldest, if the limit for all queues is near. It
// then looks at all sessions.
func (m *machine) CrowdedByExpired(now uint64) (clients []string) {
	const oldest = 16
	if !m.queues.IsBudgetLow() {
		return nil
	}
	for client, s := range m.sessions.byClient {
		if s.queue.Len() > 0 && m.handle(s).HasExpired(now, oldest) {
			clients = append(clients, client)
		}
	}
	return clients
}
