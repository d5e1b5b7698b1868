package outbound

import "time"

// Batches of commands.
const (
	// batchCommands and batchBytes bound one batch of a stream. A batch is large enough to share the fixed
	// cost of a commit (≈ 1.3 ms of CPU over three nodes) between many commands, and small enough not to
	// delay raft's heartbeats. Two batches are in flight at a time, so this also bounds how many messages a
	// node gets into one flush of the disks.
	batchCommands = 1024
	batchBytes    = 256 << 10

	// lazyTime is how long a lazy command waits for others to share their log entry. At one message a
	// second nothing is gained; at a few messages a second per shard most entries are saved. It also bounds
	// what is repeated after a crash.
	lazyTime = 200 * time.Millisecond

	// regularCommands is how many commands a joined batch must have before a shard is told to expect another
	// one. With fewer, the next round of this node often has none for that shard.
	regularCommands = 3

	// expiryStep is how long a message may wait for its shard before the time is deducted from its Message
	// Expiry Interval, which counts seconds.
	expiryStep = time.Second

	// fullOutboxTime is how long an outbox counts as full after its shard said so. Then the next publish
	// goes through, and its answer tells whether the outbox is still full.
	fullOutboxTime = 200 * time.Millisecond

	// leaderlessTime is how long attempts to send must fail before a group counts as having no leader. It is
	// longer than an election, and shorter than clients wait for CONNACK.
	leaderlessTime = 3 * time.Second

	// failureLifetime is how long the last failed attempt counts. After that the commands may have been
	// given up, and the group may have a leader again.
	failureLifetime = time.Minute
)

// Forwarders and feeds.
const (
	// forwardBatchMessages bounds the numbered messages of one request to another process.
	forwardBatchMessages = 256

	// unreachableTime is how long the publisher of a retained message waits for a node or a shard's leader
	// that cannot be reached and has only QoS 0 subscriptions for it. Elections take less.
	unreachableTime = 5 * time.Second

	// congestedTime is how long a queue can count as congested after its target has last taken messages.
	congestedTime = time.Second

	// confirmEvery is after how many downgraded messages a feed asks the leader to confirm them. It bounds
	// what the feed remembers, because a leader that has nothing for this node may stay silent.
	confirmEvery = 256

	// RetainedPatience is how long SUBACK waits for the end of a retained send.
	RetainedPatience = 2 * time.Second
)

// Routes and Shared Subscriptions.
const (
	// routesPerCommand bounds the route changes that are queued as one Command, so that a batch can be
	// filled.
	routesPerCommand = 128

	// routeChangeBytes is the size of an encoded route change, without its filter.
	routeChangeBytes = 16

	// ownRouteBytes is the approximate memory for a route of this process, without its filter.
	ownRouteBytes = 80

	// redispatchBytes bounds the messages of Shared Subscriptions that wait for another member.
	redispatchBytes = 64 << 20

	// relieveInterval is how often a process checks which of its members of Shared Subscriptions are behind.
	// One check passes on up to relieveLimit messages of each Shared Subscription, unless that many still
	// wait for another member.
	relieveInterval = 300 * time.Millisecond
	relieveLimit    = 512
)
