package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/link"
	"github.com/shoalmq/shoal/cluster/task"
)

// This file takes a node from one boot to the next. DESIGN.md says what its clients notice of that.

var (
	errStopping = errors.New("this node is stopping")
	errFenced   = errors.New("the cluster has declared this node dead, so its connections are closed")
	errNoLease  = errors.New("this node has lost contact with the cluster's majority")
)

// runProcesses announces one boot after the other, each when the last one is fenced. The process of a fenced boot goes on with
// the next if the directory grants that. Otherwise a new one takes its place.
func (n *Node) runProcesses(ctx context.Context) error {
	defer n.endProcess(errStopping)
	for next := n.firstBoot; ; {
		n.lifecycle.setPhase("announcing this process to the directory")
		var resumes uint64
		if p := n.Links.Process(); p != nil {
			resumes = p.Boot()
		}
		boot, err := n.announce(ctx, next, resumes)
		if err != nil {
			return err
		}
		if !n.resumeProcess(ctx, boot) {
			n.endProcess(errFenced)
			n.beginProcess(boot)
		}
		p := n.Links.Process()
		if n.awaitFence(ctx, p, boot); ctx.Err() != nil || p.IsRetired() {
			return ctx.Err()
		}
		n.metrics.Fenced.Inc()
		if n.view.HasGraces() && !n.isRemoved() {
			n.lifecycle.setPhase("fenced: claiming the sessions back")
			n.view.Lease.Resume(0)
			n.Links.Suspend()
		} else {
			n.endProcess(errFenced)
		}
		if next, err = n.dir.NextBoot(); err != nil {
			return err
		}
		n.setBoot(next)
	}
}

func (n *Node) beginProcess(boot uint64) {
	shards := n.view.Shards()
	n.view.Lease.Begin(boot)
	p := n.Links.Begin(boot, shards)
	n.view.Lease.Report() // asks for a lease at once
	n.lifecycle.setPhase("")
	p.Start()
	p.Run(func(ctx context.Context) { n.probeShards(ctx, shards) })
	p.Run(func(ctx context.Context) { n.completeRecord(ctx, boot) })
	n.log.Info("the cluster has accepted this process", "boot", boot)
	n.warnIfTwoNodes()
}

// resumeProcess lets the suspended process go on with boot. It returns false if there is none, or its grace was over.
func (n *Node) resumeProcess(ctx context.Context, boot uint64) bool {
	var origin, fence uint64
	n.view.Read(func(d *routing.Machine) {
		origin, _ = d.Origin(n.config.NodeID)
		fence = d.FenceNumber()
	})
	if p := n.Links.Process(); p == nil || p.Boot() != origin {
		return false
	}
	if recheck := n.recheck.Load(); recheck != nil {
		(*recheck)()
	}
	closed := n.Links.Claim(ctx, boot, fence)
	n.health.hiccups.noteClaim(closed)
	n.view.Lease.Resume(boot)
	n.view.Lease.Report()
	n.lifecycle.setPhase("")
	n.log.Info("this node has its clients back after the cluster had counted it as down", "boot", boot, "closed", closed)
	return true
}

// BeforeResuming sets a function that checks the connected clients, before the node serves them again after a fence.
func (n *Node) BeforeResuming(recheck func()) { n.recheck.Store(&recheck) }

// endProcess closes the connections of the present process, if there is one.
func (n *Node) endProcess(why error) {
	p := n.Links.Process()
	if p == nil {
		return
	}
	n.Links.End()
	n.view.Lease.Begin(0)
	n.lifecycle.setPhase("fenced: closing connections")
	if why == errFenced && !n.isRemoved() {
		n.health.hiccups.giveUp()
		n.log.Warn("the cluster has declared this process dead: it closes its connections and joins again", "boot", p.Boot())
	}
	p.Stop(why)
}

// awaitFence waits until the boot of p is fenced.
func (n *Node) awaitFence(ctx context.Context, p *link.Process, boot uint64) {
	alive, cancel := n.view.WhileAlive(ctx, routing.Process{Node: n.config.NodeID, Boot: boot})
	defer cancel()
	select {
	case <-p.Fenced():
	case <-alive.Done():
	}
}

// watchGrace closes the client connections whenever the lease has been missing for too long, until ctx ends.
func (n *Node) watchGrace(ctx context.Context) {
	for lost := false; ctx.Err() == nil; {
		p, every := n.Links.Process(), leaseCheckInterval
		gone := n.view.Lease.HasLacked(n.keepTime()) && p != nil && !p.IsRetired()
		if n.view.Lease.Held.Load() { // nothing is due for CloseAfter
			every = min(n.view.Detection.Renew, task.Grid)
		}
		if gone && !lost {
			n.log.Warn("no contact with the majority for too long: closing client connections", "reason", n.view.Lease.Why())
			n.health.hiccups.giveUp()
			p.LoseClients(errNoLease)
		}
		lost = gone
		select {
		case <-time.After(task.Beat(every)):
		case <-ctx.Done():
		}
	}
}

// keepTime returns how long clients stay without a lease. Without a grace, this node could not come back to them after a fence.
func (n *Node) keepTime() time.Duration {
	if !n.view.HasGraces() {
		return n.view.Detection.CloseAfter
	}
	return n.view.Detection.Keep()
}
