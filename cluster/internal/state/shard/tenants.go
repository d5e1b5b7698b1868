package shard

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file says what tenants have in the shard, and keeps the quotas that their totals leave for it. Only nodes know the
// other shards, so the leader proposes the quotas.

// maxTenantStops is how many offline queues of a tenant get a stop of their own.
const maxTenantStops = 64

// TenantUsage is what a tenant has in one shard.
type TenantUsage struct {
	Sessions, Retained, RetainedBytes, Queued, QueuedBytes uint64
}

// TenantUsages returns those of some topic.TenantPayer, without the empty ones.
func (m *machine) TenantUsages(payers []uint64) map[uint64]TenantUsage {
	all := map[uint64]TenantUsage{}
	for _, payer := range payers {
		if p := m.quotas.Of(quota.Key{User: payer}); p.Sessions > 0 || p.Retained > 0 {
			all[payer] = TenantUsage{Sessions: uint64(p.Sessions), Retained: p.Retained, RetainedBytes: p.RetainedBytes}
		}
	}
	for s := range m.hints.tenantQueues {
		payer := m.payerOf(s).User
		if u, has := all[payer]; has {
			spare, spareBytes := s.queue.Spare() // denied messages take no room
			u.Queued, u.QueuedBytes = u.Queued+uint64(s.queue.Len()-spare), u.QueuedBytes+uint64(s.queue.Bytes()-spareBytes)
			all[payer] = u
		}
	}
	return all
}

// updateTenantQueues must follow each change of s. A leftover session may be charged to a tenant too.
func (m *machine) updateTenantQueues(s *session) {
	if !strings.HasPrefix(s.client, topic.TenantPrefix) && s.reservedFor != backlog.Leftover {
		return
	}
	if s.queue.Len() > 0 {
		m.hints.tenantQueues[s] = struct{}{}
	} else {
		delete(m.hints.tenantQueues, s)
	}
}

// eachSessionOf visits the sessions whose Client Identifiers have a prefix.
func (m *machine) eachSessionOf(prefix string, visit func(*session)) {
	m.sessions.sorted.From(prefix, func(s *session) bool {
		if !strings.HasPrefix(s.client, prefix) {
			return false
		}
		visit(s)
		return true
	})
}

// chargeTenants must follow a change of the rules. In earlier formats, any client could have the identifier of a tenant's.
func (m *machine) chargeTenants() {
	m.eachSessionOf(topic.TenantPrefix, func(s *session) {
		if key := m.holderKey(s.client, m.userHashOf(s)); key != m.holderOf(s).Key {
			m.moveCharges(s, key)
		}
	})
}

func (m *machine) isOfTenant(s *session) bool {
	tenant, _ := topic.SplitTenant(s.client)
	return m.rules.Tenants && tenant != ""
}

// tenantQuotaOf returns the quota of a client's tenant, nil for none.
func (m *machine) tenantQuotaOf(client string) *shoalpb.TenantQuota {
	return m.tenantQuotas[topic.PayerOf(client, 0)]
}

func (m *machine) applyTenantQuota(q *shoalpb.TenantQuota) {
	m.file.Changed()
	wasFull := m.tenantQuotas[topic.TenantPayer(q.Tenant)].GetIsBacklogFull()
	if m.storeTenantQuota(q); wasFull != q.IsBacklogFull {
		m.eachSessionOf(topic.JoinTenant(q.Tenant, ""), m.updateStopping)
	}
}

func (m *machine) storeTenantQuota(q *shoalpb.TenantQuota) {
	payer := topic.TenantPayer(q.Tenant)
	if q.Sessions == nil && q.Retained == nil && !q.IsBacklogFull {
		delete(m.tenantQuotas, payer)
		return
	}
	if m.tenantQuotas == nil {
		m.tenantQuotas = map[uint64]*shoalpb.TenantQuota{}
	}
	m.tenantQuotas[payer] = &shoalpb.TenantQuota{Tenant: strings.Clone(q.Tenant), Sessions: q.Sessions, Retained: q.Retained, IsBacklogFull: q.IsBacklogFull}
}

func (m *machine) tenantQuotaRows() []*shoalpb.TenantQuota {
	return slices.SortedFunc(maps.Values(m.tenantQuotas), func(a, b *shoalpb.TenantQuota) int { return cmp.Compare(a.Tenant, b.Tenant) })
}

// OutdatedQuotas returns the changes that give the shard these quotas, by topic.TenantPayer, and no others.
func (m *machine) OutdatedQuotas(want map[uint64]*shoalpb.TenantQuota) (changes []*shoalpb.TenantQuota) {
	isSame := func(a, b *uint64) bool { return a == b || a != nil && b != nil && *a == *b }
	for payer, q := range want {
		if has := m.tenantQuotas[payer]; has == nil || !isSame(has.Sessions, q.Sessions) || !isSame(has.Retained, q.Retained) || has.IsBacklogFull != q.IsBacklogFull {
			changes = append(changes, q)
		}
	}
	for payer, has := range m.tenantQuotas {
		if want[payer] == nil {
			changes = append(changes, &shoalpb.TenantQuota{Tenant: has.Tenant})
		}
	}
	return changes
}

// addTenants lists the stops of the queues whose tenants have reached their total. They hold only for the tenant's own
// publishers. So one stop for all topics can stand for a fleet, whose filters would not fit into the list.
func (l *stopList) addTenants(full []*session) {
	offline := map[uint64]int{}
	for _, s := range full {
		if l.bytes > stopsBytes {
			return
		}
		stop := &shoalpb.Stop{Client: s.client, Limit: string(shoalpb.LimitTenant), IsRead: s.attached(), Payer: l.m.payerOf(s).User, Policy: s.queue.Policy()}
		if !s.attached() {
			offline[stop.Payer]++
		}
		switch n := offline[stop.Payer]; {
		case s.attached() || n <= maxTenantStops:
			stop.Rules = l.m.fillingRules(s)
			l.add(s, stop)
		case n == maxTenantStops+1:
			stop.Filters = []string{"#", topic.TenantPrefix + "#"}
			l.stops, l.bytes = append(l.stops, stop), l.bytes+stop.SizeVT()
		}
	}
}
