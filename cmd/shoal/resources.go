package main

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/config"
)

// resourcesEvery is how often a node reads its limits of memory and open files.
const resourcesEvery = time.Second

// resources is what the system allows the process, as last read. open uses it, and then only the
// goroutine of followResources.
type resources struct {
	memory memoryLimit
	needs  fileNeeds
	files  fileBudget
}

// followResources applies the limits again when they change, as when a pod is resized, until ctx
// is done.
func (d *daemon) followResources(ctx context.Context) {
	for {
		select {
		case <-task.NextBeat(resourcesEvery):
			d.followFiles()
			d.followMemory()
		case <-ctx.Done():
			return
		}
	}
}

// followFiles divides the limit of open files between clients, the HTTP API and the reserve, which
// grows with the cluster.
func (d *daemon) followFiles() {
	r := &d.resources
	if d.node != nil {
		if nodes, shards := d.node.Size(); nodes > 0 {
			r.needs.nodes, r.needs.shards = nodes, shards
		}
	}
	was := r.files
	r.files = r.needs.divide(fileLimit())
	d.surface.LimitConnections(r.files.http)
	if d.broker != nil {
		d.broker.SetFileBudget(r.files.FileBudget)
	}
	if was.Limit != 0 && was.Limit != r.files.Limit {
		d.log.Info("the limit of open files has changed", "was", was.Limit, "now", r.files.Limit, "max_clients", r.files.Clients)
	}
	if r.files.short > 0 && (was.short == 0 || was.Limit != r.files.Limit) {
		d.log.Warn("the limit of open files is too low to keep a reserve for other nodes and the store: raise it (ulimit -n, LimitNOFILE)",
			"limit", r.files.Limit, "lacking", r.files.short, "max_clients", r.files.Clients)
	}
}

// followMemory resizes all that depends on the memory of the machine or container, if that has changed.
func (d *daemon) followMemory() {
	m := &d.resources.memory
	was := m.bytes
	if !m.update() {
		return
	}
	d.warnOfMemory()
	if m.bytes != was {
		d.broker.SetMemory(m.bytes, cacheMemory(m.bytes))
		d.node.SetBudgets(clusterBudgets(d.config, m.bytes))
		d.log.Info("the memory limit has changed", "was", was, "now", m.bytes, "available", m.available)
	}
}

// warnOfMemory logs the configured sizes that do not fit the memory.
func (d *daemon) warnOfMemory() {
	m := &d.resources.memory
	if most := int64(queueMemory(d.config.QueueMemory, m.bytes)); most < d.config.QueueMemory && d.config.MemoryLimit == 0 { // else warn has said so
		d.log.Warn("queue-memory is more than half of memory-limit: stored messages get that half", "queue_memory", d.config.QueueMemory, "memory_limit", m.bytes, "used", most)
	}
	if m.available > 0 && uint64(m.bytes) > m.available {
		d.log.Warn("memory-limit or GOMEMLIMIT is more than the machine or container has: lower or remove it, or the system may kill the node", "memory_limit", m.bytes, "available", m.available)
	}
}

// clusterBudgets returns the limits of the replicated side for a process with this much memory.
func clusterBudgets(c *config.Config, memory int64) cluster.Budgets {
	return cluster.Budgets{
		QueueMemory: queueMemory(c.QueueMemory, memory), RouteCacheBytes: cacheMemory(memory),
		MaxRetainedMessages: most(c.MaxRetainedMessages, memory, 4<<10), MaxSessions: most(c.MaxSessions, memory, 4<<10),
		MaxHeldBytes: heldMemory(c.MaxSessionsBytes, memory), MaxQueued: most(c.MaxTotalQueued, memory, 512),
	}
}
