package outbound

import (
	"time"
)

const (
	batchBytes = 256 << 10

	// batchCommands and batchBytes bound one batch of a stream. A batch is large enough to
	// share the fixed cost of a commit (≈ 1.3 ms of CPU over three nodes) between many
	// commands, and small enough not to delay raft's heartbeats. Two batches are under way at a time, so
	// this also bounds the messages of a node for each flush of the disks.
	batchCommands = 1024

	// lazyTime is how long a lazy command waits for others to share their log entry. At one
	// message a second nothing is gained, at some messages a second per shard most entries are
	// saved. It also bounds what a crash repeats.
	lazyTime = 200 * time.Millisecond

	// quietTime is after how long a pause a client's message may wait some milliseconds for others.
	quietTime = 100 * time.Millisecond

	// regularCommands is how many commands a joined batch must have before a shard is told to expect another
	// one. With fewer, the next round of this node often has none for that shard.
	regularCommands = 3

	// runMessages bounds the messages of one request to another node's transient subscribers.
	runMessages = 256

	// routesTogether is how many changes of routes are queued as one command at most, so that a batch
	// can be filled.
	routesTogether = 128

	// routeChangeBytes is the size of an encoded change of a route, without its filter.
	routeChangeBytes = 16

	// redispatchBytes bounds the messages of Shared Subscriptions that closed connections have
	// left and that wait for another member.
	redispatchBytes = 64 << 20

	// ownRouteBytes is the approximate size of a route of this process, without its filter.
	ownRouteBytes = 80

	// leaderless is how long a group may take nothing before it counts as one without a leader. It is longer
	// than an election, and shorter than clients wait for CONNACK.
	leaderless = 3 * time.Second

	// outdated is after how long without another attempt that does not count any more: the commands may have been
	// given up, and the group may have a leader again.
	outdated = time.Minute

	// awaitedTime is how long the publisher of a retained message waits for a node, or the leader of a
	// shard, that cannot be reached and has only QoS 0 subscriptions for it. Elections take less.
	awaitedTime = 5 * time.Second

	// ageStep is how long a message may be on its way to its shard before that is deducted from its Message
	// Expiry Interval, which has seconds.
	ageStep = time.Second

	// fullTime is how long an outbox counts as full after its shard said so. Then the next
	// publish goes through, and its answer tells whether the outbox is still full.
	fullTime = 200 * time.Millisecond
)

const (
	// relieveInterval is how often a process checks which of its members of Shared Subscriptions are behind. A round passes on
	// up to relieveLimit messages of each Shared Subscription, unless as many are still on their way.
	relieveInterval = 300 * time.Millisecond
	relieveLimit    = 512
)
