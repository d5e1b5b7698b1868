package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/control"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/gossip"
	"github.com/shoalmq/shoal/cluster/peers"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// leadership moves this node's leaderships to the nodes that should have them. It is owned by
// runLeaders.
type leadership struct {
	*common
	settled control.Settled
	behind  int // seconds for which this node has been unfit to lead
	// leftDirectory is when leaveDirectory last succeeded. If all links are slow, it must not repeat at once.
	leftDirectory time.Time
}

// runLeaders checks this node's leaderships until ctx ends.
func (n *leadership) runLeaders(ctx context.Context) {
	tick := time.NewTimer(task.Beat(time.Second))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(task.Beat(time.Second))
			n.leadOrLeave(ctx)
		case <-n.watch.stood:
			n.hand(n.steadyNodes())
		case <-ctx.Done():
			return
		}
	}
}

// leadOrLeave checks this node's leaderships once a second. A leader without a lease
// blocks everyone who needs its groups. So does a leader whose copy of the directory
// lacks fences that others have. Such a node gives its leaderships away.
func (n *leadership) leadOrLeave(ctx context.Context) {
	if n.Process() != nil && (!n.view.Lease.IsValid() || n.view.KnownFence() > n.view.Fence()) {
		n.behind++
	} else {
		n.behind = 0
	}
	switch {
	case n.watch.hangs.Load(): // raft is blocked: see silence.go
	case n.hasSteppedDown() || n.behind >= 2:
		n.leave(ctx)
	case n.watch.unsteady.Load():
		n.hand(n.steadyNodes())
	case n.watch.unfit():
		n.hand(n.settledNodes())
	case n.control.GrantsTooLate() && time.Since(n.leftDirectory) > calmTime:
		n.leaveDirectory()
	case n.behind == 0 && n.drained():
		n.hand(n.undrained())
	case n.watch.slower.Load():
		// The directory stays: leases need no disk, but this node would get none until its disk has recorded the change.
		n.handGroups(slices.DeleteFunc(slices.Clone(n.replicas.All()), func(g *raftgroup.Replica) bool { return g.ID() == 0 }), n.steadyNodes())
	case n.behind == 0:
		n.balanceLeaders(ctx)
	}
}

// leaveDirectory gives the directory to another leader, which may have a faster link to the others.
func (n *leadership) leaveDirectory() {
	g := n.replicas.Get(0)
	if err := g.Transfer(""); err != nil {
		g.Log().Debug("give leadership away", "err", err)
		return
	}
	n.leftDirectory = time.Now()
	g.Log().Warn("other nodes answer this node too slowly for their leases, so another node leads the directory now. " +
		"Check this node's network. If all nodes log this, choose a slower failure-detection")
}

// drained reports whether an operator has drained or is removing this node.
func (n *leadership) drained() (drained bool) {
	n.view.Read(func(d *routing.Machine) {
		self, _ := d.Node(n.config.NodeID)
		drained = self.Drained || self.Leaving
	})
	return drained
}

// undrained are the nodes that are up and not drained by an operator.
func (n *common) undrained() (nodes []string) {
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Up && !x.Drained && !x.Leaving {
				nodes = append(nodes, x.Info.Node)
			}
		}
	})
	return nodes
}

// leave hands all leaderships to other replicas, one after the other, until ctx ends.
func (n *leadership) leave(ctx context.Context) {
	for _, g := range n.replicas.All() {
		if ctx.Err() != nil {
			return
		}
		if err := g.Transfer(""); err != nil {
			g.Log().Debug("give leadership away", "err", err)
		}
	}
}

// awaitSuccessors waits until every group is served by some leader, but not longer than
// successorTimeout. Clients that lose this node then find the shards of their sessions.
func (n *leadership) awaitSuccessors(parent context.Context) {
	ctx, cancel := context.WithTimeout(parent, successorTimeout)
	defer cancel()
	var groups sync.WaitGroup
	for _, g := range n.replicas.All() {
		groups.Go(func() {
			for ctx.Err() == nil {
				if _, err := n.control.Groups.AskReconfigure(ctx, g.ID(), shoalpb.ReconfigureRequest_CHANGE_LOOK, ""); err == nil {
					return
				}
				task.Pause(ctx, peers.RetryDelay)
			}
		})
	}
	groups.Wait()
}

// hand gives this node's leaderships to replicas on suitable nodes. A leadership stays
// here if there is no such replica.
func (n *leadership) hand(fit []string) { n.handGroups(n.replicas.All(), fit) }

func (n *leadership) handGroups(groups []*raftgroup.Replica, fit []string) {
	var transfers sync.WaitGroup // all at once: on a slow disk each takes several commits
	for _, g := range groups {
		transfers.Go(func() { g.TransferTo(func(node string) bool { return slices.Contains(fit, node) }) })
	}
	transfers.Wait()
}

// balanceLeaders moves the leadership of a shard to its preferred replica, the first in its
// placement, so that leaders are spread over the nodes. It moves one at a time, and only while
// no node has come or gone for some time: a transfer costs some milliseconds without commits,
// and the clients of a node that has just stopped need their shards at once.
func (n *leadership) balanceLeaders(ctx context.Context) {
	settled := n.settledNodes()
	if !n.settled.AreSame() {
		return
	}
	for _, g := range n.replicas.All() {
		if g.ID() == 0 || !g.Leads() {
			continue
		}
		var replicas []string
		n.view.Read(func(d *routing.Machine) { replicas = d.Placement(g.ID()) })
		if len(replicas) == 0 || replicas[0] == string(n.self) || !slices.Contains(settled, raftgroup.NodeOf(replicas[0])) {
			continue
		}
		to := replicas[0]
		if g.IsFar(ctx, raft.ServerID(to)) {
			continue
		}
		g.Log().Debug("gives its leadership to the preferred replica", "to", to)
		if err := g.Transfer(raft.ServerID(to)); err != nil {
			g.Log().Debug("leadership transfer", "to", to, "err", err)
			n.settled.Again(raftgroup.NodeOf(to)) // wait before the next try
		}
		return
	}
}

// settledNodes are the nodes that may get leaderships: they and their operators accept
// them, and their processes have been up for a while. Only runLeaders' goroutine calls
// it.
func (n *leadership) settledNodes() (names []string) {
	draining := make(map[string]bool)
	for _, m := range n.gossip.Members() {
		draining[m.Node] = m.Draining
	}
	n.view.Read(func(d *routing.Machine) {
		names = n.settled.Among(d.Nodes(), func(x directory.Node) bool { return !draining[x.Info.Node] && !x.Drained && !x.Leaving })
	})
	return names
}

// steadyNodes are the other nodes that are up and do not refuse leaderships.
func (n *common) steadyNodes() (nodes []string) {
	wants := make(map[string]bool)
	for _, m := range n.gossip.Members() {
		wants[m.Node] = !m.Draining
	}
	for _, node := range n.undrained() {
		if node != n.config.NodeID && wants[node] {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// isUnwilling reports whether a node has said that it wants no leaderships.
func (n *contact) isUnwilling(node string) bool {
	g := n.book.Gossip()
	return g != nil && slices.ContainsFunc(g.Members(), func(m gossip.Member) bool { return m.Node == node && m.Draining })
}
