package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/network/gossip"
	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/report"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A disk has replicas of some shards. A replica is opened when the shard's placement names
// this disk. It is deleted when the placement no longer names the disk and the group's leader
// agrees.

// runShards opens missing replicas and deletes surplus ones. It retries every second until a
// surplus replica is gone.
func (n *Node) runShards(ctx context.Context) {
	if !n.awaitVersion(ctx) {
		return
	}
	tick := time.NewTicker(control.ReconcileEvery)
	defer tick.Stop()
	for recorded := 0; ; {
		changed := n.view.Changed.Next()
		if shards := n.view.Shards(); shards != 0 && shards != recorded {
			recorded = shards
			if err := n.recordShards(shards); err != nil {
				n.fatal(err)
				return
			}
		}
		for id, placed := range n.missingShards() {
			if err := n.openShard(id, placed); err != nil {
				n.fatal(err)
				return
			}
		}
		surplus := n.surplusShards()
		for _, id := range surplus {
			if err := n.dropShard(ctx, id); err != nil && ctx.Err() == nil {
				n.log.Debug("cannot delete a replica yet", "group", shoalpb.GroupName(id), "err", err)
			}
		}
		var again <-chan time.Time
		if len(surplus) > 0 {
			again = tick.C
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// recordShards notes on the disk how many shards the cluster has, for a recovery.
func (n *Node) recordShards(shards int) error {
	if id := n.dir.Identity(); id.ClusterID != "" && id.Shards < shards {
		return n.dir.SetBirth(id.ClusterID, shards)
	}
	return nil
}

func (n *Node) missingShards() map[uint32]directory.Placement {
	missing := make(map[uint32]directory.Placement)
	n.view.Read(func(d *routing.Machine) {
		for id := uint32(1); id <= d.Shards(); id++ {
			placed := d.Placed(id)
			if n.replicas.Get(id) == nil && slices.Contains(placed.Homes(), string(n.self)) {
				missing[id] = placed
			}
		}
	})
	return missing
}

// surplusShards are the shards that have files on this disk, although their placement does not
// name it.
func (n *Node) surplusShards() (surplus []uint32) {
	have := n.dir.Groups()
	n.view.Read(func(d *routing.Machine) {
		for _, id := range have {
			if id != 0 && d.Shards() != 0 && !slices.Contains(d.Placed(id).Homes(), string(n.self)) {
				surplus = append(surplus, id)
			}
		}
	})
	return surplus
}

// openShard opens a replica. Only a founder bootstraps its group, and only while the shard has
// its first placement. Any other replica learns the group's servers from its leader.
func (n *Node) openShard(id uint32, placed directory.Placement) error {
	var founders []string
	if placed.Version == 1 && slices.Contains(placed.Founders, string(n.self)) {
		founders = placed.Founders
	}
	config := shard.Config{Group: id, Life: 1, RestoreBytes: n.restoreBytes(), RegisterOf: n.view.FirstRegisters(), SlotOf: directory.Slot}
	clock := raftgroup.NewClock(n.clocks.Boot)
	if hooks := n.config.Clocks; hooks != nil && hooks.Entries != nil {
		clock.Wall = hooks.Entries
	}
	return n.openReplica(raftgroup.Config{
		ID: id, Founders: raftgroup.Voters(founders), Before: placed.Before, Clock: clock,
		Fresh: n.Links.Leads.Machine(config, clock), Lead: n.Links.Leads.Run,
		BeforeBatch: func(ctx context.Context) { n.Links.Leads.FollowRules(ctx, id) },
	})
}

// dropShard deletes a replica if the committed configuration of its group does not name this
// server. Otherwise the replica's votes and entries may still count. It asks the group's
// leader before and after it closes the replica. Once closed, the replica acknowledges nothing
// more, so a leader that adds this server again starts from the answers of an empty replica
// (Transport.Unmatch).
func (n *Node) dropShard(ctx context.Context, id uint32) error {
	if err := n.checkNotMember(ctx, id); err != nil {
		return err
	}
	n.closeShard(id)
	if err := n.checkNotMember(ctx, id); err != nil {
		if opened := n.openShard(id, directory.Placement{}); opened != nil {
			n.fatal(opened)
		}
		return err
	}
	// The log goes first: log entries without the state before them would count as a bad disk.
	if err := raftgroup.DeleteLog(n.logs.Group(id)); err != nil {
		return err
	}
	if err := n.logs.Wipe(ctx); err != nil { // no later erase would tell this node
		return err
	}
	if err := n.dir.RemoveState(id); err != nil {
		return err
	}
	n.log.Info("deleted a replica: the shard has moved to other nodes", "group", shoalpb.GroupName(id))
	return nil
}

// checkNotMember returns nil if the committed configuration of a group does not name this server.
func (n *Node) checkNotMember(ctx context.Context, id uint32) error {
	reply, err := n.control.Groups.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
	if err != nil {
		return err
	}
	if _, named := raftgroup.GroupStatusOf(reply).Find(string(n.self)); named {
		return fmt.Errorf("the configuration of %s names this server", shoalpb.GroupName(id))
	}
	return nil
}

// closeShard closes a replica and its state file.
func (n *Node) closeShard(id uint32) {
	unused := n.unusedStates.take(id)
	g := n.replicas.Take(id)
	n.mux.Members(id, nil)
	if unused != nil {
		_ = unused.Close()
	}
	if g == nil {
		return
	}
	if err := g.Close(); err != nil {
		g.Log().Warn("could not close a replica", "err", err)
	}
	if err := g.State().Close(); err != nil {
		g.Log().Warn("could not close a replica's state file", "err", err)
	}
}

// runCheckpoints writes checkpoints, one group after the other, and keeps messages within their
// memory budget.
func (n *Node) runCheckpoints(ctx context.Context) {
	timer := time.NewTimer(checkpointCheckInterval) // not task.Beat: the replicas of a group should not write at the same time
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-n.checkpointDue:
		case <-ctx.Done():
			return
		}
		began, next := time.Now(), checkpointCheckInterval
		for _, g := range n.replicas.All() {
			takesSpace := n.health.short.Load() && g.Checkpoints.Logged() >= shortDiskCheckpointLog
			if now := time.Now(); !g.Checkpoints.IsDue(now) && !takesSpace {
				next = min(next, now.Sub(began)+g.Checkpoints.DueIn(now))
				continue
			}
			if err := g.Checkpoints.Write(); err != nil && ctx.Err() == nil {
				g.Log().Warn("could not write a checkpoint", "err", err)
			}
			n.evictOverBudget()
		}
		if n.evictOverBudget(); len(n.unwiped()) > 0 {
			n.wiper.due.Set()
		}
		timer.Reset(next - time.Since(began))
	}
}

// openReplica opens this node's replica of a group. c has the group's id and the fields that
// only this group needs; openReplica sets the others.
func (n *Node) openReplica(c raftgroup.Config) (err error) {
	if c.State, err = n.openState(c.ID); err != nil {
		return err
	}
	commits := n.metrics.Commits.WithLabelValues(report.GroupKind(c.ID))
	c.Self, c.Logs, c.Mux = n.self, n.logs.Group(c.ID), n.mux
	c.Cluster, c.Differs = n.lifecycle.clusterID(), n.divergence.note
	c.Election, c.Format, c.Unwilling = n.view.Detection.Election, n.view.Format, n.isUnwilling
	c.Down, c.Throttle, c.Tempo = n.isDown, &n.replicas.Throttle, &n.replicas.Tempo
	c.DirtyLimit, c.Unsaved = n.dirtyLimit(), n.checkpointDue
	c.Took = func(d time.Duration) { commits.Observe(d.Seconds()) }
	c.Log, c.Fatal = n.log.With("group", shoalpb.GroupName(c.ID)), n.fatal
	g, err := raftgroup.Open(n.tasks.Context(), c)
	if err != nil {
		return err
	}
	n.replicas.Add(g)
	n.view.Changed.Wake()
	return nil
}

// isDown reports whether gossip has lost sight of a node.
func (n *Node) isDown(node string) bool {
	g := n.book.Gossip()
	return g != nil && !slices.ContainsFunc(g.Members(), func(m gossip.Member) bool { return m.Node == node })
}
