package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/peers"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// leadershipState is what runLeaderships remembers between checks.
type leadershipState struct {
	settled control.Settled
	behind  int // seconds for which this node has lacked a lease, or fences that others have
	// leftDirectory has the last two times at which transferDirectory succeeded, the older one first. It may repeat at once,
	// because a successor that has just started can hand the directory back. If all links are slow, it must not go on.
	leftDirectory [2]time.Time
}

// runLeaderships checks this node's leaderships until ctx ends.
func (n *Node) runLeaderships(ctx context.Context) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() { n.watchDistances(ctx) })
	var s leadershipState
	tick := time.NewTimer(task.Beat(time.Second))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(task.Beat(time.Second))
			n.checkLeaderships(ctx, &s)
		case <-n.health.froze:
			n.transferAllTo(n.steadyNodes())
		case <-ctx.Done():
			return
		}
	}
}

// checkLeaderships checks this node's leaderships once a second. A leader without a lease
// blocks everyone who needs its groups. So does a leader whose copy of the directory
// lacks fences that others have. Such a node gives its leaderships away. All leases hang on
// one leader and often lapse together, so it tells the others a second earlier, and chooses
// among those that have not said the same.
func (n *Node) checkLeaderships(ctx context.Context, s *leadershipState) {
	if n.Links.Process() != nil && (!n.view.Lease.IsValid() || n.view.KnownFence() > n.view.Fence()) {
		s.behind++
	} else {
		s.behind = 0
	}
	isValid := n.view.Lease.IsValid()
	if lacks := s.behind > 0 && !isValid; n.health.lacksLease.Swap(lacks) != lacks {
		n.updateMeta()
	}
	switch {
	case n.health.hangs.Load(): // raft is blocked: see silence.go
	case n.lifecycle.hasSteppedDown() || s.behind >= 2 && (isValid || !n.isPausing()):
		n.transferAll(ctx)
	case s.behind >= 2:
		n.transferAllTo(n.steadyNodes())
	case n.health.unsteady.Load():
		n.transferAllTo(n.steadyNodes())
	case n.health.isUnfitToLead():
		n.transferAllTo(n.settledNodes(s))
	case n.control.GrantsTooLate() && time.Since(s.leftDirectory[0]) > leadershipCooldown:
		n.transferDirectory(s)
	case s.behind == 0 && n.isDrainedOrLeaving():
		n.transferAllTo(n.steadyNodes())
		n.transferAllTo(n.undrainedNodes()) // a slow disk gets only what nobody else has taken
	case n.health.slower.Load():
		// The directory stays: leases need no disk, but this node would get none until its disk has recorded the change.
		n.transferGroupsTo(slices.DeleteFunc(slices.Clone(n.replicas.All()), func(g *raftgroup.Replica) bool { return g.ID() == 0 }), n.steadyNodes())
	case s.behind == 0:
		n.balanceLeaders(ctx, s)
	}
}

// transferDirectory gives the directory to another leader, which may have a faster link to the others.
func (n *Node) transferDirectory(s *leadershipState) {
	g := n.replicas.Get(0)
	if err := g.Transfer(""); err != nil {
		g.Log().Debug("could not transfer the leadership", "err", err)
		return
	}
	s.leftDirectory = [2]time.Time{s.leftDirectory[1], time.Now()}
	g.Log().Warn("other nodes answer this node too slowly for their leases, so another node leads the directory now. " +
		"Check this node's network. If all nodes log this, choose a slower failure-detection")
}

// isDrainedOrLeaving reports whether an operator has drained or is removing this node.
func (n *Node) isDrainedOrLeaving() bool {
	drained, leaving, _ := n.Wish()
	return drained || leaving
}

// undrainedNodes returns the nodes that are up and not drained by an operator.
func (n *Node) undrainedNodes() (nodes []string) {
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Up && !x.Drained && !x.Leaving {
				nodes = append(nodes, x.Info.Node)
			}
		}
	})
	return nodes
}

// transferAll hands all leaderships to other replicas, one after the other, until ctx ends.
func (n *Node) transferAll(ctx context.Context) {
	for _, g := range n.replicas.All() {
		if ctx.Err() != nil {
			return
		}
		n.transferToNear(g, n.steadyNodes())
		if err := g.Transfer(""); err != nil {
			g.Log().Debug("could not transfer the leadership", "err", err)
		}
	}
}

// transferToNear hands a leadership to a fit node that is near the group's quorum, if some other fit one is not.
func (n *Node) transferToNear(g *raftgroup.Replica, fit []string) {
	d, isRecent := n.knownDistances()
	if !isRecent || !g.Leads() {
		return
	}
	voters, _ := g.VoterNodes() // it fails only while the replica closes
	near := slices.DeleteFunc(slices.Clone(fit), func(node string) bool { return slices.Contains(voters, node) && !d.isNear(node, voters, fit) })
	if len(near) < len(fit) {
		g.TransferTo(func(node string) bool { return slices.Contains(near, node) })
	}
}

// awaitSuccessors waits until every group is served by some leader, but not longer than
// successorTimeout. Clients that lose this node then find the shards of their sessions.
func (n *Node) awaitSuccessors(parent context.Context) {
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

// transferAllTo gives this node's leaderships to replicas on suitable nodes. A leadership stays
// here if there is no such replica.
func (n *Node) transferAllTo(fit []string) { n.transferGroupsTo(n.replicas.All(), fit) }

func (n *Node) transferGroupsTo(groups []*raftgroup.Replica, fit []string) {
	var transfers sync.WaitGroup // all at once: on a slow disk each takes several commits
	for _, g := range groups {
		transfers.Go(func() {
			n.transferToNear(g, fit)
			g.TransferTo(func(node string) bool { return slices.Contains(fit, node) })
		})
	}
	transfers.Wait()
}

// balanceLeaders moves the leadership of a shard to its preferred replica, the first in its
// placement, so that leaders are spread over the nodes, and any leadership away from a far node (distance.go).
// It moves one at a time, and only while no node has come or gone for some time: a transfer costs some
// milliseconds without commits, and the clients of a node that has just stopped need their shards at once.
func (n *Node) balanceLeaders(ctx context.Context, s *leadershipState) {
	settled := n.settledNodes(s)
	if !s.settled.AreSame() {
		return
	}
	fit := slices.DeleteFunc(slices.Clone(settled), n.flushesLonger)
	for _, g := range n.replicas.All() {
		if !g.Leads() {
			continue
		}
		successors := n.successors(g, fit)
		if _, isRecent := n.knownDistances(); len(successors) > 0 && !isRecent {
			n.askDistances(ctx)
			successors = n.successors(g, fit)
		}
		for _, to := range successors {
			if g.IsFar(ctx, to) { // now, which the shortest round trip shows only minutes later
				continue
			}
			g.Log().Debug("transferring the leadership to a preferred or nearer replica", "to", to)
			if err := g.Transfer(to); err != nil {
				g.Log().Debug("could not transfer the leadership", "to", to, "err", err)
				s.settled.Again(raftgroup.NodeOf(string(to))) // wait before the next try
			}
			return
		}
	}
}

// successors returns the servers on fit nodes that should lead a group in place of this node, the best first.
func (n *Node) successors(g *raftgroup.Replica, fit []string) (servers []raft.ServerID) {
	voters, _ := g.VoterNodes() // it fails only while the replica closes
	d, _ := n.knownDistances()
	n.view.Read(func(m *routing.Machine) {
		preferred, turn := preferredNode(m, g.ID()), 0
		for id := uint32(1); id < g.ID(); id++ {
			if preferredNode(m, id) == preferred {
				turn++
			}
		}
		for _, node := range d.successors(n.config.NodeID, preferred, turn, voters, fit) {
			if x, known := m.Node(node); known {
				servers = append(servers, raft.ServerID(node+"/"+x.Info.Disk))
			}
		}
	})
	return servers
}

// preferredNode returns the node of a shard's first replica, and "" for the directory.
func preferredNode(m *routing.Machine, group uint32) string {
	if group == 0 || len(m.Placement(group)) == 0 {
		return ""
	}
	return raftgroup.NodeOf(m.Placement(group)[0])
}

// settledNodes returns the nodes that may get leaderships: they do not refuse them, are not drained, and their
// processes have been up for a while.
func (n *Node) settledNodes(s *leadershipState) (names []string) {
	draining := make(map[string]bool)
	for _, m := range n.gossip.Members() {
		draining[m.Node] = m.Draining
	}
	n.view.Read(func(d *routing.Machine) {
		names = s.settled.Among(d.Nodes(), func(x directory.Node) bool { return !draining[x.Info.Node] && !x.Drained && !x.Leaving })
	})
	return names
}

// steadyNodes returns the other nodes that are up and do not refuse leaderships.
func (n *Node) steadyNodes() (nodes []string) {
	wants := make(map[string]bool)
	for _, m := range n.gossip.Members() {
		wants[m.Node] = !m.Draining
	}
	for _, node := range n.undrainedNodes() {
		if node != n.config.NodeID && wants[node] {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// isUnwilling reports whether a node has said that it wants no leaderships.
func (n *Node) isUnwilling(node string) bool {
	g := n.book.Gossip()
	return g != nil && slices.ContainsFunc(g.Members(), func(m gossip.Member) bool { return m.Node == node && m.Draining })
}
