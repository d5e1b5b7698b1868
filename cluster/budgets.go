package cluster

import (
	"cmp"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
)

// Budgets are the fields of Config that may change while the node runs, because they depend on the
// memory of its process.
type Budgets struct {
	QueueMemory, RouteCacheBytes                              int
	MaxRetainedMessages, MaxSessions, MaxHeldBytes, MaxQueued uint64
}

func (c *Config) budgets() *Budgets {
	return &Budgets{
		QueueMemory: c.QueueMemory, RouteCacheBytes: c.RouteCacheBytes,
		MaxRetainedMessages: c.MaxRetainedMessages, MaxSessions: c.MaxSessions, MaxHeldBytes: c.MaxHeldBytes, MaxQueued: c.MaxQueued,
	}
}

// SetBudgets replaces the budgets, with the same effect as a restart with these values: the shards
// that this node leads get their part of the new limits, and a lower limit deletes nothing.
func (n *Node) SetBudgets(b Budgets) {
	b.QueueMemory, b.RouteCacheBytes = cmp.Or(b.QueueMemory, defaultQueueMemory), cmp.Or(b.RouteCacheBytes, defaultRouteCacheBytes)
	n.budgets.Store(&b)
	n.view.Routes.SetLimit(b.RouteCacheBytes)
	n.budgetsChanged.Wake()
}

// SetAutoPolicy replaces Config.AutoPolicy.
func (n *Node) SetAutoPolicy(auto bool) {
	n.autoPolicy.Store(auto)
	n.budgetsChanged.Wake()
}

// Size returns the numbers of nodes and shards, as far as this node knows them; 0 before it is in
// a cluster.
func (n *Node) Size() (nodes, shards int) {
	n.view.Read(func(d *routing.Machine) { nodes, shards = len(d.Nodes()), int(d.Shards()) })
	return nodes, shards
}
