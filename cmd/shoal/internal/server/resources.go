package server

import (
	"context"
	"time"

	"github.com/shoalmq/shoal/cluster"
	"github.com/shoalmq/shoal/cluster/task"
	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
)

// resourceCheckInterval is how often a node reads its limits of memory and open files.
const resourceCheckInterval = time.Second

// resources is what the system allows the process, as last read. Server.open owns it, and later the
// goroutine of watchResources.
type resources struct {
	memory memoryLimit
	needs  fileNeeds
	files  fileBudget
}

// watchResources applies the limits again when they change, as when a pod is resized, until ctx
// is done.
func (s *Server) watchResources(ctx context.Context) {
	for {
		select {
		case <-task.NextBeat(resourceCheckInterval):
			s.updateFileBudget()
			s.updateMemoryLimit()
		case <-ctx.Done():
			return
		}
	}
}

// updateFileBudget divides the limit of open files between clients, the HTTP API and the reserve, which
// grows with the cluster.
func (s *Server) updateFileBudget() {
	r := &s.resources
	if s.node != nil {
		if nodes, shards := s.node.Size(); nodes > 0 {
			r.needs.nodes, r.needs.shards = nodes, shards
		}
	}
	was := r.files
	r.files = r.needs.divide(s.env.FileLimit())
	s.api.LimitConnections(r.files.http)
	if s.broker != nil {
		s.broker.SetFileBudget(r.files.FileBudget)
	}
	if was.Limit != 0 && was.Limit != r.files.Limit {
		s.log.Info("the limit of open files has changed", "was", was.Limit, "now", r.files.Limit, "max_clients", r.files.Clients)
	}
	if r.files.deficit > 0 && (was.deficit == 0 || was.Limit != r.files.Limit) {
		s.log.Warn("the limit of open files is too low to keep a reserve for other nodes and the store: raise it (ulimit -n, LimitNOFILE)",
			"limit", r.files.Limit, "lacking", r.files.deficit, "max_clients", r.files.Clients)
	}
}

// updateMemoryLimit resizes all that depends on the memory of the machine or container, if that has changed.
func (s *Server) updateMemoryLimit() {
	m := &s.resources.memory
	was := m.bytes
	if !m.update() {
		return
	}
	s.warnAboutMemory()
	if m.bytes != was {
		s.broker.SetMemory(m.bytes, cacheMemory(m.bytes))
		s.node.SetBudgets(clusterBudgets(s.config, m.bytes))
		s.log.Info("the memory limit has changed", "was", was, "now", m.bytes, "available", m.available)
	}
}

// warnAboutMemory logs the configured sizes that do not fit the memory.
func (s *Server) warnAboutMemory() {
	m := &s.resources.memory
	if allowed := int64(queueMemory(s.config.QueueMemory, m.bytes)); allowed < s.config.QueueMemory && s.config.MemoryLimit == 0 { // with a configured limit, Config.Warnings reports this
		s.log.Warn("queue-memory is more than half of memory-limit: stored messages are limited to that half", "queue_memory", s.config.QueueMemory, "memory_limit", m.bytes, "used", allowed)
	}
	if m.available > 0 && uint64(m.bytes) > m.available {
		s.log.Warn("memory-limit or GOMEMLIMIT is more than the machine or container has: lower or remove it, or the system may kill the node", "memory_limit", m.bytes, "available", m.available)
	}
}

// clusterBudgets returns the limits of the replicated side for a process with this much memory.
func clusterBudgets(c *config.Config, memory int64) cluster.Budgets {
	return cluster.Budgets{
		QueueMemory: queueMemory(c.QueueMemory, memory), RouteCacheBytes: cacheMemory(memory),
		MaxRetainedMessages: countLimit(c.MaxRetainedMessages, memory, 2<<10), MaxSessions: countLimit(c.MaxSessions, memory, 4<<10),
		MaxHeldBytes: sessionMemory(c.MaxSessionsBytes, memory), MaxQueued: countLimit(c.MaxTotalQueued, memory, 512),
	}
}
