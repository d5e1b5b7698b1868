package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/network/raftnet"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// run is the node's main goroutine: it joins or creates the cluster, opens the directory and the shards
// of which it has a replica, and then runs one process after the other.
func (n *Node) run(ctx context.Context) {
	founders, err := n.joinOrCreateCluster(ctx)
	if err == nil {
		err = n.awaitPlace(ctx)
	}
	if err == nil {
		err = n.openDirectory(founders)
	}
	if err == nil {
		n.tasks.Run(n.runLease)
		n.tasks.Run(n.watchGrace)
		n.tasks.Run(func(ctx context.Context) { raftnet.Watch(ctx, n.mux, n.view.Detection.Election) })
		n.tasks.Run(n.runShards)
		n.tasks.Run(n.runCheckpoints)
		n.tasks.Run(n.runWipes)
		n.tasks.Run(n.clearBirthPromise)
		n.tasks.Run(n.recordVersion)
		n.tasks.Run(n.recordSite)
		n.tasks.Run(n.awaitRestore)
		n.tasks.Run(n.control.CountAbsences)
		n.tasks.Run(n.view.Visible.Run)
		n.tasks.Run(func(ctx context.Context) {
			task.Every(ctx, time.Second, func() {
				if !n.isPausing() {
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
		n.awaitReadmission(ctx)
	default:
		n.fatal(err)
	}
}

// readmissionInterval is how often a removed node asks whether an operator has readmitted it.
const readmissionInterval = 5 * time.Second

// awaitReadmission stops a removed node once it is readmitted. Its next start replaces the disk, like an outdated one.
func (n *Node) awaitReadmission(ctx context.Context) {
	for ; ctx.Err() == nil; task.Pause(ctx, readmissionInterval) {
		if reply, err := n.askAnnounce(ctx, n.nodeInfo(n.boot.Load()), &shoalpb.AnnounceRequest{}); err == nil && reply.BadDisk {
			_ = n.outdate(reply.Error) // Fatal reports it
			return
		}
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
	n.arrival.siteDue.Set()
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
