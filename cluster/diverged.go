package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/node/control"
	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// After a restore from snapshots of different times, a replica may have another history than its group. The transport keeps
// the two apart (package lineage). This file finds out whether this disk is the odd one, and gives it up if the cluster can do
// without it. Until then the node works in its other groups.

// conflictMemory is for how long a conflict counts. A leader tries its followers several times a second.
const conflictMemory = 10 * time.Second

// divergence has the servers whose history differs from this disk's. Safe for concurrent use.
type divergence struct {
	noted task.Signal
	// odd has the names of the groups whose quorum has another history than this disk.
	odd atomic.Pointer[[]string]

	mu        sync.Mutex
	conflicts map[conflict]time.Duration // BootTime of the latest
}

type conflict struct {
	group  uint32
	server string
}

func (d *divergence) note(group uint32, server string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.conflicts[conflict{group, server}] = task.BootTime()
	d.noted.Set()
}

func (d *divergence) recent() []conflict {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.conflicts, func(_ conflict, at time.Duration) bool { return task.BootTime()-at > conflictMemory })
	return slices.Collect(maps.Keys(d.conflicts))
}

func (d *divergence) oddGroups() []string {
	if odd := d.odd.Load(); odd != nil {
		return *odd
	}
	return nil
}

// runDivergenceChecks asks the groups' leaders about this disk while there are conflicts.
func (n *Node) runDivergenceChecks(ctx context.Context) {
	d := &n.divergence
	for ctx.Err() == nil {
		select {
		case <-d.noted:
		case <-ctx.Done():
		}
		for conflicts := d.recent(); len(conflicts) > 0 && ctx.Err() == nil; conflicts = d.recent() {
			odd, isNeeded := n.judgeConflicts(ctx, conflicts)
			if len(odd) > 0 && !isNeeded {
				_ = n.outdate(fmt.Sprintf("disk %s has another history of %s than the other replicas, as after a restore from snapshots of different times", n.disk, strings.Join(odd, ", ")))
				return
			}
			if len(odd) > 0 && len(d.oddGroups()) == 0 {
				n.log.Error("this disk has another history than the other replicas, and takes no part in these groups. It is replaced when every group has a quorum without it", "groups", odd)
			}
			d.odd.Store(&odd)
			task.Pause(ctx, control.ReconcileEvery)
		}
		d.odd.Store(nil)
	}
}

// judgeConflicts returns the groups whose leader does not hear this disk, but a server that it conflicts with.
// isNeeded says that some group may have no quorum without this node.
func (n *Node) judgeConflicts(ctx context.Context, conflicts []conflict) (odd []string, isNeeded bool) {
	for _, id := range n.dir.Groups() {
		reply, err := n.control.Groups.AskReconfigure(ctx, id, shoalpb.ReconfigureRequest_CHANGE_LOOK, "")
		if err != nil {
			isNeeded = true
			continue
		}
		s := raftgroup.GroupStatusOf(reply)
		if voters, healthy := s.Rest(n.config.NodeID); healthy <= voters/2 {
			isNeeded = true
		}
		follows := func(server string) bool {
			_, isMember := s.Find(server)
			return isMember && !slices.Contains(s.Ill(), server)
		}
		if !follows(string(n.self)) && slices.ContainsFunc(conflicts, func(c conflict) bool { return c.group == id && follows(c.server) }) {
			odd = append(odd, shoalpb.GroupName(id))
		}
	}
	return odd, isNeeded
}
