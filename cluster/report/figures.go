package report

import (
	"math"
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/internal/state/shard"
	"github.com/shoalmq/shoal/cluster/link"
)

// metricDef is a metric that is read from a T when Prometheus asks for metrics.
type metricDef[T any] struct {
	name, help string
	labels     []string
	// read calls emit with each value and its label values.
	read func(x T, emit emitFunc)
}

type emitFunc = func(v float64, labels ...string)

// gauge returns a metric with one value.
func gauge[T any](name, help string, read func(x T) float64) metricDef[T] {
	return metricDef[T]{name, help, nil, func(x T, emit emitFunc) { emit(read(x)) }}
}

// nodeMetrics are the metrics of a node.
var nodeMetrics = []metricDef[*Reporter]{
	gauge("shoal_cluster_lease_valid", "1 while this node holds a lease of the directory's leader.", func(n *Reporter) float64 { return boolToFloat(n.view.Lease.IsValid()) }),
	gauge("shoal_cluster_ready", "1 while this node can serve clients.", func(n *Reporter) float64 { return boolToFloat(n.c.Ready() == nil) }),
	gauge("shoal_cluster_fence_number", "Fence number in this node's copy of the directory. It rises when the cluster declares a process dead.", func(n *Reporter) float64 { return float64(n.view.Fence()) }),
	redundancyGauge("shoal_cluster_can_lose_nodes", "How many more nodes may fail at once while every group keeps its majority; -1 if a shard has lost it.", func(r redundancy) int { return r.canLose }),
	redundancyGauge("shoal_cluster_nodes_down", "Members of the cluster that are down.", func(r redundancy) int { return r.down }),
	redundancyGauge("shoal_cluster_replicas_missing", "Replicas of shards that are on nodes that are down, or on lost disks, and have not been replaced yet.", func(r redundancy) int { return r.missing }),
	redundancyGauge("shoal_cluster_shards_moving", "Shards with a replica that is being moved or replaced.", func(r redundancy) int { return r.moving }),
	{"shoal_cluster_host_at_risk", "1 for a machine whose loss would stop the directory or a shard, because it has several nodes, but not all. move is the node to take away from it.", []string{"host", "move"}, emitSharedHosts},
	gauge("shoal_disk_busy_seconds", "How long the current commit of the raft log has been running.", func(n *Reporter) float64 { return n.c.Disk.Busy().Seconds() }),
	gauge("shoal_disk_slow", "1 if a commit of the raft log has recently taken more than half a second.", func(n *Reporter) float64 { return boolToFloat(n.c.Disk.IsSlow()) }),
	gauge("shoal_disk_low", "1 while this node has no disk space for new messages.", func(n *Reporter) float64 { return boolToFloat(n.c.Disk.IsLow()) }),
	{"shoal_disk_free_bytes", "Free space of the data directory's file system.", nil, func(n *Reporter, emit emitFunc) {
		if free, err := n.c.Disk.FreeBytes(); err == nil {
			emit(float64(free))
		}
	}},
	{"shoal_visible_wait_seconds", "How long a node's copy of the directory has been behind. Reported only by the directory's leader.", []string{"node"}, func(n *Reporter, emit emitFunc) {
		for node, behind := range n.control.Behind() {
			emit(behind.Seconds(), node)
		}
	}},
	{"shoal_cluster_link_cut", "1 while this node cannot connect to another member directly; via is the node that relays, empty if there is no route.", []string{"node", "via"}, func(n *Reporter, emit emitFunc) {
		for _, l := range n.cutLinks() {
			emit(1, l.To, l.Via)
		}
	}},
	{"shoal_clock_offset_seconds", "How far another node's wall clock is ahead of this node's; negative if it is behind.", []string{"node"}, func(n *Reporter, emit emitFunc) {
		if offsets := n.c.Clocks.Offsets.Load(); offsets != nil {
			for node, ahead := range *offsets {
				emit(ahead.Seconds(), node)
			}
		}
	}},
}

// replicaMetrics are the metrics of a replica; their first label is its group.
var replicaMetrics = []metricDef[*raftgroup.Replica]{
	gauge("shoal_raft_leader", "1 if this node leads the group.", func(g *raftgroup.Replica) float64 { return boolToFloat(g.Leads()) }),
	gauge("shoal_raft_term", "Current term of the group.", func(g *raftgroup.Replica) float64 { return float64(g.Status().Term) }),
	gauge("shoal_raft_applied_index", "Last applied index of the group.", func(g *raftgroup.Replica) float64 { return float64(g.Applied()) }),
	{"shoal_raft_proposals_waiting", "Batches that wait to be put into a raft entry. Reported only by the group's leader.", nil, func(g *raftgroup.Replica, emit emitFunc) {
		if g.Leads() {
			emit(float64(g.Waiting()))
		}
	}},
	{"shoal_raft_follower_lag_entries", "Entries that a replica has not confirmed. Reported only by the group's leader.", []string{"node"}, func(g *raftgroup.Replica, emit emitFunc) {
		if g.Leads() {
			g.Followers(func(node string, lag uint64, _ time.Duration) { emit(float64(lag), node) })
		}
	}},
	{"shoal_raft_follower_silent_seconds", "Age of the latest request that a replica has answered. Reported only by the group's leader.", []string{"node"}, func(g *raftgroup.Replica, emit emitFunc) {
		if g.Leads() {
			g.Followers(func(node string, _ uint64, silent time.Duration) {
				if silent == math.MaxInt64 {
					emit(math.Inf(1), node)
				} else {
					emit(silent.Seconds(), node)
				}
			})
		}
	}},
}

// streamMetrics are the metrics of this node's stream to a group, which is their first label.
var streamMetrics = []metricDef[*streamState]{
	{"shoal_stream_wait_seconds", "How long the oldest batch of this node has waited for a group's answer.", []string{"leader"}, func(s *streamState, emit emitFunc) { emit(s.Oldest.Seconds(), s.leader) }},
	gauge("shoal_stream_commands_waiting", "Commands of this node that wait to be sent to a group.", func(s *streamState) float64 { return float64(s.Waiting) }),
	{"shoal_opens_bound", "Current limit of concurrent CONNECTs from this node to a group.", nil, func(s *streamState, emit emitFunc) {
		if s.Group > 0 {
			emit(float64(s.OpensBound))
		}
	}},
}

// streamState is the state of a stream to a group, with the group's leader if this node knows
// it.
type streamState struct {
	link.Backlog
	leader string
}

// shardMetrics are the metrics of a replica of a shard, which is their first label.
var shardMetrics = []metricDef[*shardState]{
	{"shoal_shard_sessions", "Sessions in this replica, by class.", []string{"class"}, func(s *shardState, emit emitFunc) {
		emit(float64(s.Durable), "durable")
		emit(float64(s.Sessions-s.Durable), "transient")
	}},
	gauge("shoal_shard_sessions_bytes", "Memory used by the subscriptions of persistent sessions and the Wills of all clients, in this replica and in a node's routes.", func(s *shardState) float64 { return float64(s.HeldBytes) }),
	gauge("shoal_shard_queued_messages", "Queued messages in this replica that are not acknowledged yet.", func(s *shardState) float64 { return float64(s.Queued) }),
	{"shoal_shard_oldest_queued_seconds", "How long the oldest queued message has waited for its client, connected or not. Up to 10 s old. Reported only by the shard's leader.", nil, func(s *shardState, emit emitFunc) {
		if s.leads {
			emit(s.oldest.Seconds())
		}
	}},
	{"shoal_shard_queue_full_seconds", "Estimated time until the first queue reaches a limit at its recent growth; absent if no queue grows. Reported only by the shard's leader.", nil, func(s *shardState, emit emitFunc) {
		if s.fills {
			emit(s.untilFull.Seconds())
		}
	}},
	gauge("shoal_shard_backlog_messages", "Queued messages in this replica that wait in backlog files, or for the next one.", func(s *shardState) float64 { return float64(s.TailMessages) }),
	gauge("shoal_shard_backlog_bytes", "Size of this replica's backlog files.", func(s *shardState) float64 { return float64(s.fileBytes) }),
	{"shoal_shard_backlog_limit_bytes", "What the shard's backlog files may take now, on the replica with the least room. Reported only by the shard's leader.", nil, func(s *shardState, emit emitFunc) {
		if s.hasDiskShare {
			emit(float64(s.diskShare))
		}
	}},
	{"shoal_shard_body_bytes", "Size of the stored messages in this replica: in total, and in memory.", []string{"where"}, func(s *shardState, emit emitFunc) {
		emit(float64(s.BodyBytes), "all")
		emit(float64(s.MemoryBytes), "memory")
	}},
	gauge("shoal_shard_outbox_entries", "Unanswered outbox entries in this replica.", func(s *shardState) float64 { return float64(s.OutboxEntries) }),
	gauge("shoal_shard_retained_messages", "Retained messages of the topics in this replica.", func(s *shardState) float64 { return float64(s.Retained) }),
	gauge("shoal_shard_retained_bytes", "Size of the retained messages in this replica: topics, payloads, properties and publishers.", func(s *shardState) float64 { return float64(s.RetainedBytes) }),
	gauge("shoal_shard_replaying_sessions", "Persistent sessions in this replica that still have retained messages to receive.", func(s *shardState) float64 { return float64(s.RetainedSends) }),
	gauge("shoal_shard_due_messages", "Wills and re-dispatched messages in this replica that wait to be matched.", func(s *shardState) float64 { return float64(s.Due) }),
}

// shardCounters come from replicated state. Only a shard's leader reports them, so that sums
// over all nodes are correct.
var shardCounters = []metricDef[*shardState]{
	gauge("shoal_shard_wills_total", "Wills that became due. Reported only by the shard's leader.", func(s *shardState) float64 { return float64(s.Wills) }),
	gauge("shoal_shard_messages_enqueued_total", "Messages put into the queues of persistent sessions, counted once for each queue. Reported only by the shard's leader.", func(s *shardState) float64 { return float64(s.Enqueued) }),
	gauge("shoal_shard_messages_acked_total", "Queued messages of persistent sessions that their clients acknowledged. Reported only by the shard's leader.", func(s *shardState) float64 { return float64(s.Acked) }),
	gauge("shoal_shard_messages_redispatched_total", "Queued messages that moved from one member of a Shared Subscription to another. Reported only by the shard's leader.", func(s *shardState) float64 { return float64(s.Redispatched) }),
	gauge("shoal_shard_messages_transferred_total", "Queued messages that moved with their session to another shard, which counts them as enqueued again. Reported only by the shard's leader.", func(s *shardState) float64 { return float64(s.Transferred) }),
	{"shoal_shard_messages_dropped_total", "Messages for persistent sessions, and messages in outboxes, that were dropped. Reported only by the shard's leader.", []string{"reason"}, func(s *shardState, emit emitFunc) {
		for reason, v := range s.losses {
			emit(float64(v), reason)
		}
	}},
}

// loadedCounter counts the work of this replica, whether it leads or not.
var loadedCounter = []metricDef[*shardState]{
	gauge("shoal_shard_messages_loaded_total", "Messages that were read back from disk to be sent.", func(s *shardState) float64 { return float64(s.loaded) }),
}

// shardState is the state of a replica of a shard.
type shardState struct {
	shard.Stats
	losses map[string]uint64
	loaded uint64
	leads  bool          // this node leads the shard
	oldest time.Duration // how long its oldest queued message has waited
	// fills: a queue grows, and will be full after untilFull.
	fills     bool
	untilFull time.Duration
	// fileBytes is what the tails take on disk, and diskShare what they may take.
	fileBytes, diskShare uint64
	hasDiskShare         bool
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
