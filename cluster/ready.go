package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/shoalmq/shoal/cluster/backup"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/replication/timekeeper"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Ready returns nil if clients can be served, and the reason if not.
func (n *Node) Ready() error {
	phase, draining := n.lifecycle.status()
	switch {
	case draining:
		return errors.New("draining: about to stop")
	case phase != "" && !n.health.hangs.Load() && n.health.silenceReason() == nil: // otherwise that is why the phase does not end
		return n.explainNoMajority(errors.New(phase))
	case n.healthError() != nil:
		return n.healthError()
	case !n.view.Lease.IsValid():
		return n.explainNoMajority(fmt.Errorf("no lease from the directory's leader: %s", n.view.Lease.Why()))
	}
	if err := n.checkRecoveredRoutes(); err != nil {
		return err
	}
	if err := n.shardProbe.err(); err != nil && n.clocks.AwaitingNTP.Load() > 0 {
		return fmt.Errorf("the clocks show a long downtime: waiting up to %v for NTP to confirm it", timekeeper.NTPWait)
	} else if err != nil || !n.awaitsRestore.Load() {
		return err
	}
	return backup.ErrAwaitsRestore
}

// awaitRestore clears awaitsRestore when the cluster has been restored, also if that was before this start.
func (n *Node) awaitRestore(ctx context.Context) {
	for ; n.awaitsRestore.Load() && ctx.Err() == nil; task.Pause(ctx, task.Beat(task.Grid)) {
		n.awaitsRestore.Store(!n.Backups.WasRestored(ctx))
	}
}

// explainNoMajority returns why, or a more helpful reason if the directory can have no leader: too many of its
// voters are down or run with other disks. A node whose own disk is new does not know the voters.
func (n *Node) explainNoMajority(why error) error {
	g := n.replicas.Get(0)
	if g == nil || n.IsGone() {
		return why
	}
	disks := map[string]string{n.config.NodeID: n.disk}
	for _, m := range n.gossip.Members() {
		if m.Node != n.config.NodeID {
			disks[m.Node] = m.Disk
		}
	}
	var voters, missing []string
	for _, s := range g.Status().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		node, disk, _ := strings.Cut(string(s.ID), "/")
		voters = append(voters, node)
		switch now := disks[node]; {
		case now == "":
			missing = append(missing, node+" does not answer")
		case now != disk:
			missing = append(missing, node+" runs with another disk")
		}
	}
	need := len(voters)/2 + 1
	if len(voters) == 0 || len(voters)-len(missing) >= need { // a new node does not know them yet
		return why
	}
	return fmt.Errorf("no majority: %s needs %d of the nodes %s with their disks, but %s",
		shoalpb.GroupName(0), need, strings.Join(voters, ", "), strings.Join(missing, ", "))
}

var errRoutesMissing = errors.New("after a recovery: waiting until the subscriptions of all shards are known")

// checkRecoveredRoutes returns an error while a recovered directory may lack routes, which the shards send again.
// A message that is acknowledged earlier would miss their subscriptions. The caller has checked that the node has a
// process, so its copy of the directory has applied the Recover.
func (n *Node) checkRecoveredRoutes() error {
	if !n.awaitsRoutes.Load() {
		return nil
	}
	var alone []uint32 // the shards that only this node has, as after a recovery; any other might never get a leader
	n.view.Read(func(d *routing.Machine) {
		for group := uint32(1); group <= d.Shards(); group++ {
			if slices.Equal(d.Placed(group).Homes(), []string{string(n.self)}) {
				alone = append(alone, group)
			}
		}
	})
	for _, group := range alone {
		g, sent := n.replicas.Get(group), false
		if g != nil && g.Leads() {
			leader.Replica{Replica: g}.Read(func(m *leader.Machine) { sent = !m.HasUnsentRoutes() })
		}
		if !sent {
			return errRoutesMissing
		}
	}
	n.awaitsRoutes.Store(false)
	return nil
}

// Stray returns an error if this node is the only one of its cluster, and was told to join nodes
// that belong to another one. Its data directory has probably been used before. What its clients
// publish would not reach the clients of the others. Call it only while the node has no clients:
// a node of another cluster must not disturb one that serves. Nodes of the cluster from which this one
// was recovered do not count.
func (n *Node) Stray() error {
	foreign, looked := n.gossip.Foreign(n.dir.Identity().Former)
	nodes := 0
	n.view.Read(func(d *routing.Machine) { nodes = len(d.Nodes()) })
	switch {
	case len(n.config.Join) == 0 || nodes != 1:
		return nil
	case len(foreign) == 0 && !looked:
		return errors.New("looking for the nodes in join")
	case len(foreign) == 0:
		return nil
	}
	return fmt.Errorf("the data directory belongs to another cluster than %s: to join it, start with an empty data directory; else remove join",
		strings.Join(foreign, ", "))
}

// IsGone reports whether the cluster has removed this node. It never serves clients again.
func (n *Node) IsGone() bool { return n.lifecycle.isRemoved() }
