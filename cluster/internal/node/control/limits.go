package control

import (
	"time"
)

const (
	// maxLateGrantTime is how long the directory's leader may grant leases too late before another node
	// should lead.
	maxLateGrantTime = 2 * time.Second

	// operateTimeout bounds an operator's command. It is longer than the directory needs to
	// elect a leader.
	operateTimeout = 15 * time.Second

	// identityRetryDelay is how long the reconciler waits before it asks a server again that failed to
	// prove its identity.
	identityRetryDelay = 5 * time.Second

	// maxVoterDowntime is how long a voter of the directory may be down before another node votes in its
	// place. A restart usually takes less. A slower one does no harm: the other node has the same data,
	// and the vote can move again.
	maxVoterDowntime = 30 * time.Second

	// defaultRepairAfter is longer than the restart of a machine, which should not cause copies of
	// all its replicas.
	defaultRepairAfter = 10 * time.Minute

	// joinTimeout is how long other shards wait for a move whose joining replica does not answer the
	// shard's leader, although its node is up.
	joinTimeout = 30 * time.Second

	// resumeTimeout is how long the copy of a backlog waits for a joining node that is down. It is
	// longer than a restart.
	resumeTimeout = 5 * time.Minute

	// surveyEvery is how often the nodes are asked for their disk space while no move can begin.
	surveyEvery = 5 * time.Second

	// maxShardsPerNode is how many shards a cluster may have for each node. More are probably a mistake,
	// so they need force.
	maxShardsPerNode = 8

	// firstTransferSlots is how many slots the first transfer has at most. The number doubles or halves,
	// so that copying takes about pauseGoal. It does not halve after a transfer of at most
	// smallTransferItems sessions and retained messages: then the machine is slow, and smaller steps would
	// only make more pauses. A transfer that takes longer than pauseLimit is aborted, so that clients
	// hardly notice it.
	firstTransferSlots = 16
	smallTransferItems = 16
	pauseGoal          = 200 * time.Millisecond
	pauseLimit         = time.Second

	// Between two pauses the cluster serves for at least minPauseGap, and for pauseGapFactor times as long
	// as the pause. After each aborted transfer the gap doubles, up to maxTransferBackoff.
	minPauseGap        = time.Second
	pauseGapFactor     = 10
	maxTransferBackoff = 10 * time.Minute

	// pausePoll is how often a transfer checks whether processes have paused and shards are idle.
	pausePoll = 2 * time.Millisecond

	moveEvery = 50 * time.Millisecond

	// ReconcileEvery is how often the directory's leader checks whether replicas are where
	// they should be. It checks a running move every moveEvery, and a move that has to wait
	// every waitEvery.
	ReconcileEvery = time.Second

	waitEvery = 200 * time.Millisecond

	// driftCheckEvery is how often one shard's group is compared with its placement. They hardly ever
	// differ.
	driftCheckEvery = 5 * time.Second

	// settleTime is how long a process must have been up before it gets leaderships. It is
	// longer than a process needs to catch up after a restart.
	settleTime = 10 * time.Second
)
