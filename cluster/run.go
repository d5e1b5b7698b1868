package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/leader"
	"github.com/shoalmq/shoal/cluster/lease"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/raftgroup"
	"github.com/shoalmq/shoal/cluster/raftnet"
	"github.com/shoalmq/shoal/cluster/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

// run is the node's main goroutine: it joins or creates the cluster, opens the directory and the shards
// of which it has a replica, and then runs one process after the other.
func (n *Node) run(ctx context.Context) {
	founders, err := n.joinOrCreateCluster(ctx)
	if err == nil {
		err = n.openDirectory(founders)
	}
	if err == nil {
		n.tasks.Run(n.runLease)
		n.tasks.Run(func(ctx context.Context) { raftnet.Watch(ctx, n.mux, n.view.Detection.Election) })
		n.tasks.Run(n.runShards)
		n.tasks.Run(n.runCheckpoints)
		n.tasks.Run(n.clearBirthPromise)
		n.tasks.Run(n.raiseDiskFormat)
		n.tasks.Run(n.control.CountAbsences)
		n.tasks.Run(n.view.Visible.Run)
		n.tasks.Run(func(ctx context.Context) {
			task.Every(ctx, time.Second, func() {
				if !n.health.IsAwaited() {
					n.view.Visible.Expire(time.Now().Add(-leader.AwayTimeout))
				}
			})
		})
		n.tasks.Run(n.runLeaderships)
		n.tasks.Run(func(ctx context.Context) { task.Every(ctx, clockCompareInterval, func() { n.clocks.Compare(ctx) }) })
		n.tasks.Run(func(ctx context.Context) { n.clockSteps.Run(ctx, func() { n.clocks.Own() }) })
		err = n.runProcesses(ctx)
	}
	switch removed := (*removedError)(nil); {
	case err == nil || ctx.Err() != nil:
	case errors.As(err, &removed):
		n.lifecycle.setRemoved(removed.reason)
		n.log.Info("this node was removed from the cluster: it stays idle until you stop it", "reason", removed.reason)
	default:
		n.fatal(err)
	}
}

// openDirectory opens this node's copy of the directory.
func (n *Node) openDirectory(founders []string) error {
	n.lifecycle.setPhase("opening the directory")
	clock := raftgroup.NewClock(n.clocks.Boot)
	return n.openReplica(raftgroup.Config{
		Founders: raftgroup.Voters(founders),
		Clock:    clock,
		Fresh:    n.view.FreshWithClock(n.onDirectoryApplied, clock),
		Lead:     n.leadDirectory,
		SetBack:  n.view.Lease.SetBack, // the lease was granted for a copy that knew more
		Known:    func() (bool, <-chan struct{}) { return n.view.Lease.IsVisible(n.view.Index()) },
	})
}

// runProcesses runs one process (boot) of this node after the other, each until it is fenced.
func (n *Node) runProcesses(ctx context.Context) error {
	for next := n.firstBoot; ; {
		n.lifecycle.setPhase("announcing this process to the directory")
		boot, err := n.announce(ctx, next)
		if err != nil {
			return err
		}
		var shards uint32
		n.view.Read(func(d *routing.Machine) { shards = d.Shards() })
		n.view.Lease.Begin(boot)
		p := n.Links.Begin(boot, int(shards))
		n.view.Lease.Report() // asks for a lease at once
		n.lifecycle.setPhase("")
		p.Start()
		p.Run(func(ctx context.Context) { n.probeShards(ctx, int(shards)) })
		p.Run(func(ctx context.Context) { n.completeRecord(ctx, boot) })
		n.log.Info("the cluster has accepted this process", "boot", boot)
		n.warnIfTwoNodes()
		n.awaitFence(ctx, p)
		n.Links.End()
		n.view.Lease.Begin(0)
		n.lifecycle.setPhase("fenced: closing connections")
		if ctx.Err() != nil || p.IsRetired() {
			p.Stop(errStopping)
			return ctx.Err()
		}
		p.Stop(errFenced)
		n.metrics.Fenced.Inc()
		if !n.isRemoved() {
			n.log.Warn("the cluster has declared this process dead: it closes its connections and joins again", "boot", boot)
		}
		if next, err = n.dir.NextBoot(); err != nil {
			return err
		}
		n.setBoot(next)
	}
}

var errStopping = errors.New("this node is stopping")

var errFenced = errors.New("the cluster has declared this node dead, so its connections are closed")

// awaitFence waits until p is fenced. Meanwhile it closes the client connections if the lease
// has been missing for too long.
func (n *Node) awaitFence(ctx context.Context, p *link.Process) {
	tick := time.NewTimer(task.Beat(leaseCheckInterval))
	defer tick.Stop()
	lost := false
	for {
		changed := n.view.Fences.Next()
		if n.view.IsFenced(routing.Process{Node: n.config.NodeID, Boot: p.Boot()}) {
			return
		}
		select {
		case <-p.Fenced():
			return
		case <-changed:
		case <-tick.C:
			gone, every := n.view.Lease.CloseClients() && !p.IsRetired(), leaseCheckInterval
			if n.view.Lease.Held.Load() { // nothing is due for CloseAfter
				every = min(n.view.Detection.Renew, task.Grid)
			}
			tick.Reset(task.Beat(every))
			if gone && !lost {
				n.log.Warn("no contact with the majority for too long: closing client connections", "reason", n.view.Lease.Why())
				p.LoseClients(errNoLease)
			}
			lost = gone
		case <-ctx.Done():
			return
		}
	}
}

var errNoLease = errors.New("this node has lost contact with the cluster's majority")

// onDirectoryApplied passes on the effects of entries that were applied to this node's copy
// of the directory.
func (n *Node) onDirectoryApplied(eff *directory.Effects, fence uint64) {
	if n.view.Moved(eff, fence, n.onNodesChanged) {
		n.Links.Leads.Fenced()
	}
}

// onNodesChanged is called when processes have started or ended.
func (n *Node) onNodesChanged() {
	n.control.NodesChanged()
	var up []string
	shortest := n.view.Detection.Election
	n.view.Read(func(d *routing.Machine) {
		for _, x := range d.Nodes() {
			if x.Up {
				up = append(up, routing.ServerOf(x))
				shortest = min(shortest, lease.Recorded(x.Info.LeaseMs, x.Info.DeadAfterMs).Election())
			}
		}
	})
	n.mux.SetShortest(shortest)
	for _, g := range n.replicas.All() {
		g.Membership.Reach(up)
	}
}
