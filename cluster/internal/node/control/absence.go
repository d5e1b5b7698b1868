package control

import (
	"context"
	"sync"
	"time"

	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cluster/internal/replication/routing"
	"github.com/shoalmq/shoal/cluster/internal/state/lease"
	"github.com/shoalmq/shoal/cluster/task"
)

// absences counts how long nodes have been down. Every node counts, so that the next leader of the
// directory continues where the last one stopped. Safe for concurrent use.
type absences struct {
	mu sync.Mutex
	// down is keyed by the last process of each node that is down. So the time restarts at 0 for a node
	// that was up between two counts.
	down map[lease.Member]time.Duration
}

func lastProcess(n directory.Node) lease.Member {
	return lease.Member{Node: n.Info.Node, Boot: n.Info.Boot}
}

// count adds passed to the time of the nodes that were down before, and still are.
func (a *absences) count(nodes []directory.Node, passed time.Duration) (anyDown bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.down
	a.down = make(map[lease.Member]time.Duration)
	for _, n := range nodes {
		if n.Up {
			continue
		}
		d, known := before[lastProcess(n)]
		if known {
			d += passed
		}
		a.down[lastProcess(n)] = d
	}
	return len(a.down) > 0
}

// adopt takes over the times that other nodes have counted, if they are longer.
func (a *absences) adopt(others map[lease.Member]time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for m := range a.down {
		a.down[m] = max(a.down[m], others[m])
	}
}

// DownFor returns how long a node has been down while the cluster worked, 0 if it is up.
func (n *Controller) DownFor(node directory.Node) time.Duration {
	if node.Up {
		return 0
	}
	n.absences.mu.Lock()
	defer n.absences.mu.Unlock()
	return n.absences.down[lastProcess(node)]
}

// RepairAfter returns how long a node may be down before its replicas are rebuilt on other nodes, 0 if
// they never are.
func (n *Controller) RepairAfter() time.Duration {
	if n.c.RepairAfter == 0 {
		return defaultRepairAfter
	}
	return max(n.c.RepairAfter, 0)
}

// isAway reports whether a node has been down for RepairAfter.
func (n *Controller) isAway(node directory.Node) bool {
	return n.RepairAfter() > 0 && n.DownFor(node) >= n.RepairAfter()
}

// CountAbsences counts how long nodes are down, until ctx ends. It counts only while this node runs
// and has a lease, because without a lease the node does not know who is up. After its start it asks
// the others for their counts, so only a restart of all nodes resets the times to 0.
func (n *Controller) CountAbsences(ctx context.Context) {
	last, asked := time.Now(), false
	task.Every(ctx, ReconcileEvery, func() {
		passed := min(time.Since(last), 2*ReconcileEvery) // the limit leaves out time in which the process was frozen
		last = time.Now()
		if !n.view.Lease.IsValid() {
			return
		}
		var nodes []directory.Node
		n.view.Read(func(d *routing.Machine) { nodes = d.Nodes() })
		if n.absences.count(nodes, passed) && !asked {
			n.absences.adopt(n.survey(ctx).Down)
		}
		asked = true
	})
}
