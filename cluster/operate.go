package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Wish returns what an operator wants of this node: drained if its clients should use other
// nodes, leaving if the node should be removed. others reports whether another node can take
// the clients.
func (n *Node) Wish() (drained, leaving, others bool) {
	n.view.Read(func(d *routing.Machine) {
		own, _ := d.Node(n.config.NodeID)
		drained, leaving = own.Drained, own.Leaving
		others = slices.ContainsFunc(d.Nodes(), func(x directory.Node) bool { return x.Up && !x.Drained && !x.Leaving })
	})
	return drained, leaving, others
}

// ServesClients notes whether this node still has clients. A node that is being removed stays
// a member until its clients have been disconnected. Safe for concurrent use.
func (n *Node) ServesClients(yes bool) { n.hasClients.Store(yes) }

// isRemoved reports whether this node is being removed, or has been.
func (n *Node) isRemoved() (removed bool) {
	n.view.Read(func(d *routing.Machine) {
		own, known := d.Node(n.config.NodeID)
		removed = own.Leaving || !known
	})
	return removed
}

// AddShards gives the cluster more shards: see control.Controller.
func (n *Node) AddShards(ctx context.Context, shards uint32, force bool) (text string, err error) {
	if shards > maxShards {
		return "", fmt.Errorf("a cluster has at most %d shards", maxShards)
	}
	return n.control.AddShards(ctx, shards, force)
}

// SetReplicas changes how many replicas each shard has: see control.Controller.
func (n *Node) SetReplicas(ctx context.Context, replicas uint32) (text string, err error) {
	return n.control.SetReplicas(ctx, replicas)
}

// Operate carries out an operator's command: see control.Controller.Operate.
func (n *Node) Operate(ctx context.Context, command, node string, force bool) (text string, err error) {
	return n.control.Operate(ctx, command, node, force)
}

// SetBan bans clients on all nodes, or lifts such a ban: see control.Controller.SetBan.
func (n *Node) SetBan(ctx context.Context, s *shoalpb.SetBan) error { return n.control.SetBan(ctx, s) }

// OperatorBans returns the bans that operators have set, as this node knows them. Every change
// makes a new list; nil is an empty one.
func (n *Node) OperatorBans() (list *directory.BanList) {
	n.view.Read(func(d *routing.Machine) { list = d.Bans() })
	return list
}

// Rest implements broker.Cluster.
func (n *Node) Rest() { n.logs.Rest() }

// Memory implements broker.Cluster. It leaves out the contents of streams and batches, which
// are bounded and short-lived.
func (n *Node) Memory(add func(kind string, bytes int)) {
	sums := map[string]int{}
	sum := func(kind string, bytes int) { sums[kind] += bytes }
	for _, g := range n.replicas.All() {
		g.Read(func(m raftgroup.Machine) { m.Held(sum) })
	}
	if p := n.Links.Process(); p != nil {
		sum("routes", p.RouteBytes())
	}
	sum("route_cache", n.view.Routes.Bytes())
	sum("raft_log", n.logs.Held())
	for kind, bytes := range sums {
		add(kind, bytes)
	}
}
