package leader

import (
	"context"
	"slices"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TenantUsages returns what some tenants have in each shard that this node leads.
func (l *Leads) TenantUsages(payers []uint64) map[uint32]map[uint64]shard.TenantUsage {
	byShard := map[uint32]map[uint64]shard.TenantUsage{}
	for i := range uint32(l.view.Shards()) {
		if lead := l.serving(i + 1); lead != nil {
			lead.shard.replica.Read(func(m *Machine) { byShard[i+1] = m.TenantUsages(payers) })
		}
	}
	return byShard
}

// SetTenantQuotas proposes what a shard lacks of these quotas, if this node leads it. It does not wait for the outcome,
// because the next call repeats what has failed.
func (l *Leads) SetTenantQuotas(ctx context.Context, group uint32, quotas map[uint64]*shoalpb.TenantQuota) {
	lead := l.serving(group)
	if lead == nil || lead.proposedQuotas.Load() > 0 {
		return
	}
	var changes []*shoalpb.TenantQuota
	lead.shard.replica.Read(func(m *Machine) { changes = m.OutdatedQuotas(quotas) })
	done := func(raftgroup.Result, error) { lead.proposedQuotas.Add(-1) }
	for page := range slices.Chunk(changes, maxUpdatedQueues) {
		lead.proposedQuotas.Add(1)
		if !lead.shard.replica.Propose(ctx, &shoalpb.Proposal{LimitsUpdate: &shoalpb.LimitsUpdate{Tenants: page}}, done) {
			lead.proposedQuotas.Add(-1)
			return
		}
	}
}
