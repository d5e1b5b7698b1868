package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/messaging/leader"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// jobCheckInterval is how often RunJob checks whether this node should run the job.
	jobCheckInterval = task.Grid
	// jobRestartDelay is the pause before a job is called again that has returned by itself.
	jobRestartDelay = time.Second
)

// RunJob runs a job on one node of the cluster. Every node calls it with the same key. It returns
// when ctx is done and run has returned.
//
// run is called on the node that leads the key's shard and holds a lease. The key is hashed like a
// Client Identifier, so the job runs where the session of that name is kept. RunJob cancels the
// context of run when the leadership moves, when the key's slot begins to move to another shard, when
// the lease ends, and when the node drains or stops. It waits until run has returned, and calls it
// again when this node qualifies again. If run returns by itself, it is called again after a second.
// While the shard has no leader or loads a backup, the job runs nowhere. Nor does it on a node that awaits a restore.
//
// RunJob is not a lock: the next node does not wait until run has returned here. Two calls overlap
// while the cancelled one winds down. And a node that was frozen continues run where it stopped, with
// a context that is not cancelled yet, although another node may have run the job for a long time.
// The cluster then accepts nothing from the frozen node's connections, if it has fenced the node or
// the sessions were taken over. But run can still write to other systems. So such writes must be
// idempotent, or the other system must reject those of a former owner.
func (n *Node) RunJob(ctx context.Context, key string, run func(ctx context.Context)) {
	for ctx.Err() == nil {
		if grant, ok := n.jobGrant(key); ok {
			n.runJobWhileGranted(ctx, key, grant, run)
			continue
		}
		select {
		case <-task.NextBeat(jobCheckInterval):
		case <-ctx.Done():
		}
	}
}

// jobGrant identifies one period in which this node may run a job. If it differs between two checks,
// another node may have run the job in between.
type jobGrant struct {
	shard      uint32
	term, boot uint64
}

// jobGrant reports whether this node should run the job of a key now.
func (n *Node) jobGrant(key string) (grant jobGrant, ok bool) {
	p := n.Links.Process()
	if _, draining := n.lifecycle.status(); draining || p == nil || !n.view.Lease.IsValid() || n.awaitsRestore.Load() {
		return grant, false
	}
	grant.boot = n.Links.Boot.Load()
	moving := false
	n.view.Read(func(d *routing.Machine) {
		_, transfer := d.Transfers()
		grant.shard, moving = d.ShardOf(key), slices.Contains(transfer.GetSlots(), uint32(directory.Slot(key)))
	})
	g := n.replicas.Get(grant.shard)
	if moving || grant.shard == 0 || g == nil {
		return grant, false
	}
	if grant.term, _ = g.LedTo(); grant.term != 0 {
		leader.Replica{Replica: g}.Read(func(m *leader.Machine) { ok = m.Loading().Backup == "" })
	}
	return grant, ok
}

// runJobWhileGranted calls run once, and cancels it when the grant ends.
func (n *Node) runJobWhileGranted(parent context.Context, key string, grant jobGrant, run func(ctx context.Context)) {
	watcher := task.NewSet(parent)
	defer watcher.Wait()
	watcher.Run(func(ctx context.Context) {
		n.awaitGrantEnd(ctx, key, grant)
		watcher.Stop()
	})
	run(watcher.Context())
	task.Pause(watcher.Context(), jobRestartDelay)
}

// awaitGrantEnd returns when a grant is over, or ctx is done. It does not wait for the next regular
// check if it can learn of the end earlier, so that the job usually stops before it starts elsewhere.
func (n *Node) awaitGrantEnd(ctx context.Context, key string, grant jobGrant) {
	g := n.replicas.Get(grant.shard)
	for g != nil {
		leaderMoved, slotsMoved := g.LeaderMoved(), n.view.Fences.Next() // a transfer raises the fence number
		if now, ok := n.jobGrant(key); !ok || now != grant {
			return
		}
		leaseLeft := max(n.view.Lease.Expiry()-task.BootTime(), time.Millisecond)
		select {
		case <-leaderMoved:
		case <-slotsMoved:
		case <-time.After(min(task.Beat(jobCheckInterval), leaseLeft)):
		case <-n.lifecycle.drainBegun:
			return
		case <-ctx.Done():
			return
		}
	}
}
