package control

import (
	"time"
)

const (
	// lateTime is how long the directory's leader grants leases too late before another node should try.
	lateTime = 2 * time.Second

	// operateTimeout bounds an operator's command. It is longer than the directory needs to
	// elect a leader.
	operateTimeout = 15 * time.Second

	// unprovedTime is how long a server is not asked again after it failed to prove its
	// identity.
	unprovedTime = 5 * time.Second

	// voteTime is how long a voter of the directory may be down before another node votes in its
	// place. A restart takes less, but if it does not, nothing is lost: the other node has the same
	// data, and the vote can move again.
	voteTime = 30 * time.Second

	// defaultRepairAfter is longer than the restart of a machine, which should not cause copies of
	// all its replicas.
	defaultRepairAfter = 10 * time.Minute

	// joinTime is how long other shards wait for a move whose joining replica does not answer the
	// shard's leader, although its node is up.
	joinTime = 30 * time.Second

	// surveyEvery is how often the nodes are asked for their disk space while no move can begin.
	surveyEvery = 5 * time.Second

	// shardsOfNode is how many shards a cluster may have for each of its nodes before a mistake is more
	// likely than a reason.
	shardsOfNode = 8

	// firstSlots is how many slots the first transfer has at most. The number doubles or halves, so
	// that copying takes about pauseGoal. But a slow machine needs that for fewMoved sessions and
	// retained messages, too: then smaller steps would only make more pauses. A transfer that takes
	// longer than pauseLimit is given up, and clients hardly notice.
	firstSlots = 16
	fewMoved   = 16
	pauseGoal  = 200 * time.Millisecond
	pauseLimit = time.Second

	// Between two pauses the cluster serves for at least pauseEvery, and pauseShare times as long as
	// the pause. After a transfer that was given up, the next one waits for twice as long as the last
	// time, up to pauseMost.
	pauseEvery = time.Second
	pauseShare = 10
	pauseMost  = 10 * time.Minute

	// pausePoll is how often it is checked whether something has happened in a pause.
	pausePoll = 2 * time.Millisecond

	moveEvery = 50 * time.Millisecond

	// ReconcileEvery is how often the directory's leader checks whether replicas are where
	// they should be. It checks a running move every moveEvery, and a move that has to wait
	// every waitEvery.
	ReconcileEvery = time.Second

	waitEvery = 200 * time.Millisecond

	// compareEvery is how often one shard's group is compared with its placement. They hardly ever differ.
	compareEvery = 5 * time.Second

	// settleTime is how long a process must have been up before it gets leaderships. It is
	// longer than a process needs to catch up after a restart.
	settleTime = 10 * time.Second
)
