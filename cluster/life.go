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

// live runs the node: it joins or creates the cluster, opens the directory and the shards
// of which it has a replica, and then runs one process after the other.
func (n *Node) live(ctx context.Context) {
	founders, err := n.births.beBorn(ctx)
	if err == nil {
		err = n.openDirectory(founders)
	}
	if err == nil {
		n.tasks.Run(func(ctx context.Context) { runLease(ctx, n) })
		n.tasks.Run(func(ctx context.Context) { raftnet.Watch(ctx, n.mux, n.view.Detection.Election) })
		n.tasks.Run(n.shards.runShards)
		n.tasks.Run(n.shards.maintain)
		n.tasks.Run(n.births.settleBirth)
		n.tasks.Run(n.control.CountAbsences)
		n.tasks.Run(n.view.Visible.Run)
		n.tasks.Run(func(ctx context.Context) {
			task.Every(ctx, time.Second, func() {
				if !n.watch.IsAwaited() {
					n.view.Visible.Expire(time.Now().Add(-leader.AwayTimeout))
				}
			})
		})
		n.tasks.Run(n.leadership.runLeaders)
		n.tasks.Run(func(ctx context.Context) { task.Every(ctx, compareEvery, func() { n.clocks.Compare(ctx) }) })
		n.tasks.Run(func(ctx context.Context) { n.clockSteps.Run(ctx, func() { n.clocks.Own() }) })
		err = n.runProcesses(ctx)
	}
	switch removed := (*removedError)(nil); {
	case err == nil || ctx.Err() != nil:
	case errors.As(err, &removed):
		n.leave(removed.reason)
		n.log.Info("this node was removed from the cluster: it stays idle until you stop it", "reason", removed.reason)
	default:
		n.fatal(err)
	}
}

// openDirectory opens this node's copy of the directory.
func (n *Node) openDirectory(founders []string) error {
	n.setPhase("opening the directory")
	clock := raftgroup.NewClock(n.clocks.Boot)
	return n.shards.openReplica(raftgroup.Config{
		Founders: raftgroup.Voters(founders),
		Clock:    clock,
		Fresh:    n.view.FreshWithClock(n.directoryMoved, clock),
		Lead:     n.leadDirectory,
		SetBack:  n.view.Lease.SetBack, // the lease was granted for a copy that knew more
		Known:    func() (bool, <-chan struct{}) { return n.view.Lease.IsVisible(n.view.Index()) },
	})
}

// runProcesses runs one process (boot) of this node after the other, each until it is fenced.
func (n *Node) runProcesses(ctx context.Context) error {
	for next := n.boot; ; {
		n.setPhase("announcing this process to the directory")
		boot, err := n.announcer.announce(ctx, next)
		if err != nil {
			return err
		}
		var shards uint32
		n.view.Read(func(d *routing.Machine) { shards = d.Shards() })
		n.view.Lease.Begin(boot)
		p := n.Begin(boot, int(shards))
		n.view.Lease.Report() // asks for a lease at once
		n.setPhase("")
		p.Start()
		p.Run(func(ctx context.Context) { n.reach.run(ctx, int(shards), n.RetainedReader, n.log) })
		p.Run(func(ctx context.Context) { n.announcer.completeRecord(ctx, boot) })
		n.log.Info("the cluster has accepted this process", "boot", boot)
		n.announcer.warnOfTwo()
		n.untilFenced(ctx, p)
		n.End()
		n.view.Lease.Begin(0)
		n.setPhase("fenced: closing connections")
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
		n.takeBoot(next)
	}
}

var errStopping = errors.New("this node is stopping")

var errFenced = errors.New("the cluster has taken this node for dead and goes on without its connections")

// untilFenced waits until p is fenced. Meanwhile it closes the client connections if the lease
// has been missing for too long.
func (n *Node) untilFenced(ctx context.Context, p *link.Process) {
	tick := time.NewTimer(task.Beat(leaseTick))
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
			gone, every := n.view.Lease.CloseClients() && !p.IsRetired(), leaseTick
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

// directoryMoved passes on the effects of entries that were applied to this node's copy
// of the directory.
func (n *Node) directoryMoved(eff *directory.Effects, fence uint64) {
	if n.view.Moved(eff, fence, n.nodesChanged) {
		n.Leads.Fenced()
	}
}

// nodesChanged is called when processes have started or ended.
func (n *Node) nodesChanged() {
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
