package cluster

import (
	"context"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// TenantUsage is what a tenant has in one shard.
type TenantUsage = shard.TenantUsage

// TenantUsages returns what some tenants have in each shard that this node leads, by topic.TenantPayer.
func (n *Node) TenantUsages(payers []uint64) map[uint32]map[uint64]TenantUsage {
	return n.Links.Leads.TenantUsages(payers)
}

// SetTenantQuotas begins to replace the quotas of a shard that this node leads. They are by topic.TenantPayer, and each
// limits something. Call it regularly, because it may fail unnoticed.
func (n *Node) SetTenantQuotas(ctx context.Context, group uint32, quotas map[uint64]*shoalpb.TenantQuota) {
	n.Links.Leads.SetTenantQuotas(ctx, group, quotas)
}

// NodeNames returns those of all nodes of the cluster, also of nodes that are down.
func (n *Node) NodeNames() (names []string) {
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			names = append(names, x.Info.Node)
		}
	})
	return names
}
