package cluster

import (
	"time"

	"github.com/shoalmq/shoal/cluster/internal/replication/raftgroup"
	"github.com/shoalmq/shoal/cluster/task"
)

// Limits of the replicated side, each with its reason.
const (
	// hangTime is how long a commit of the raft log may take before the disk counts as
	// hanging. Everything that this node leads is blocked meanwhile, so hangTime is
	// less than peers.SilentTimeout: other nodes take over before anybody notices that this
	// node is silent. If the disk was only slow, the cost is one handover, which is short
	// compared to the wait. A disk that is known to be slow (slowTime) gets slowHangTime.
	// A commit is two fsyncs, or three when the file grows. If each takes a second on all
	// disks, another leader would be no better.
	hangTime          = 2500 * time.Millisecond
	slowHangTime      = 4 * time.Second
	hangCheckInterval = 300 * time.Millisecond
	// stallTime is how long a commit takes before the other nodes are told. If their disks
	// began to hang up to a second earlier, they know that by their own hangTime.
	stallTime = time.Second

	// freezeCheckInterval is how often a process checks that it is running (freeze.go). If a tick
	// comes late by more than freezeMin, the process was frozen. A process that shares its processors
	// with fourteen others waits less than that. A process is unsteady if it was frozen for
	// freezeLimit within freezeWindow: clients and raft would notice more than that. One
	// pause counts for freezeMax at most, because even a long pause says nothing about
	// the next second.
	freezeCheckInterval = task.Grid
	freezeMin           = 250 * time.Millisecond
	freezeWindow        = 5 * time.Second
	freezeMax           = time.Second
	freezeLimit         = 1500 * time.Millisecond

	// shardProbeTimeout is how long a node that starts waits for leaders of all shards, and for its replicas
	// to catch up, before it lets clients in. Usually that takes some seconds.
	shardProbeTimeout = time.Minute
	// catchUpCheckInterval is how often it asks a leader how far its replica is.
	catchUpCheckInterval = 100 * time.Millisecond

	// leaseCheckInterval is how often a process without a lease checks whether it has lacked it for too long.
	leaseCheckInterval = 50 * time.Millisecond

	// leadershipCooldown is how long a process still refuses leaderships after it was unsteady, or its disk
	// was slower than the others. It is longer than freezeWindow, so that leaderships do not move back and forth.
	leadershipCooldown = 2 * freezeWindow

	// spaceCheckInterval is how often the free disk space is measured. Below spaceNear times
	// min-free-bytes it is measured every spaceCheckIntervalNear: in that time, writing at full speed
	// uses a tenth of the default min-free-bytes.
	spaceCheckInterval     = time.Second
	spaceCheckIntervalNear = 100 * time.Millisecond
	spaceNear              = 4
	// spaceSettleTime is how long a disk stays low that has just enough space again. Each change may move leaderships.
	spaceSettleTime = 30 * time.Second
	// The log is trimmed beyond 1/logSharePart of the free space. Its file never shrinks, so what it takes in a burst would be
	// missing when queues have filled their room.
	logSharePart = 8
	// shortDiskCheckpointLog bytes of a group's log make a checkpoint due while the disk is about to be low. Only then can the log
	// be trimmed, and with six shards it could take 384 MiB.
	shortDiskCheckpointLog = 8 << 20

	// A copy of a shard's state for another node, or from one, leaves 1/copySparePart of min-free-bytes
	// free. Checkpoints need up to 32 MiB, and the log some more. With a larger reserve, a lost replica could
	// not be replaced while the other disks are nearly full.
	copySparePart = 4

	// placeCheckInterval is for how long a node may go on acknowledging after its data directory was deleted or hidden.
	placeCheckInterval = time.Second

	// checkpointCheckInterval is the longest time between two checks whether enough has changed for a checkpoint.
	checkpointCheckInterval = time.Second

	// compactInterval is how often state files are checked for free pages. A shard writes a
	// checkpoint after maxCheckpointDelay, which frees the pages of messages that clients have
	// received, so the space is back within 20 seconds. After a failed compaction, the next
	// one waits compactBackoffFactor times as long as the failed one took.
	compactInterval      = 5 * time.Second
	compactBackoffFactor = 10

	// compactMinBytes is how many bytes of free pages justify a copy on any disk: a few
	// checkpoints of a busy shard use and free as much. Less than compactStep never does,
	// because files grow by that much at a time.
	compactMinBytes = 4 * raftgroup.CheckpointBytes
	compactStep     = 4 << 20

	// successorTimeout limits how long a stopping node waits until other nodes serve the groups
	// that it has led. That takes a tenth of a second, unless too many nodes stop together.
	successorTimeout = time.Second

	// slowTime: if a commit takes longer, the log and the metrics report the disk as slow for
	// slowReportTime.
	slowTime       = 500 * time.Millisecond
	slowReportTime = 10 * time.Second

	// A disk is slower than the others (slowdisk.go) if its commits take slowerMinCommit or more, and slowerFactor
	// times as long as theirs, for slowerTime. By then gossip has told whether the others have become slow, too.
	// A CONNECT takes several commits in a row, so clients begin to notice slowerMinCommit.
	slowerMinCommit = 100 * time.Millisecond
	slowerFactor    = 4
	slowerTime      = 2 * time.Second
	// commitMaxAge is how long the last commits of an idle disk count.
	commitMaxAge = time.Minute

	// replaceTimeout is how long a node with a bad disk asks the others whether they have all
	// acknowledged data, before it gives up and exits. It is longer than gossip needs to find
	// the nodes, and the directory to elect a leader.
	replaceTimeout = 30 * time.Second

	// othersTimeout is how long a node without join, and with a bad or an empty disk, waits for nodes
	// that have it in their join. They try again every 5 s, once they have noticed that its former
	// process is gone.
	othersTimeout = replaceTimeout / 2

	// clockCompareInterval is how often a node compares its wall clock with the others'. The result is
	// only for operators, and an alert waits for minutes anyway.
	clockCompareInterval = 10 * time.Second

	// retireTimeout bounds how long a stopping node waits until the other nodes have received
	// what its connections left, and know that its process has ended. That takes a few
	// commits; the bound leaves a margin.
	retireTimeout = 2 * time.Second

	// defaultQueueMemory is how many bytes messages may take in memory, in all shards of which
	// a node has a replica. minDirtyBytes is the smallest amount of new messages that makes a
	// checkpoint due.
	defaultQueueMemory = 512 << 20
	minDirtyBytes      = 256 << 10
	// defaultRouteCacheBytes has room for about 60,000 topics.
	defaultRouteCacheBytes = 16 << 20

	// logCacheBytes bounds the cache of the log entries that a group has not applied, or a follower lacks. It also takes
	// at most 1/logCachePart of the memory for messages: there are seven groups by default.
	logCacheBytes = 8 << 20
	logCachePart  = 32
)
