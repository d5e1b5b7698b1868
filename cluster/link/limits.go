package link

import "time"

// Admission of Opens: see admission.
const (
	// initialOpenLimit is the first limit for the unanswered Opens of a process at a shard: enough for a burst
	// of several batches. maxOpenLimit bounds the limit because of memory. minOpenLimit keeps some Opens
	// going, so that the limit can grow again.
	initialOpenLimit = 1024
	maxOpenLimit     = 16384
	minOpenLimit     = 16

	// openLatencyGoal is how long an Open should take: a fraction of openTimeout, and several commits. If
	// Opens take longer, the limit is multiplied by openLimitBackoff. Otherwise it grows by openLimitStep for
	// each full window of answers.
	openLatencyGoal  = 250 * time.Millisecond
	openLimitBackoff = 0.7
	openLimitStep    = 16.0
	// openLimitMemory is how long after its last reduction a limit outlasts the Opens that are unanswered.
	openLimitMemory = 2 * time.Second
)

// Opening and closing.
const (
	// openTimeout is how long a CONNECT waits for a shard that answers nothing, so that the client has its
	// answer within 2 s. A shard that is merely slow gets up to maxOpenTime, because another attempt would be
	// no faster. Many clients give up after 10 s.
	openTimeout = 1800 * time.Millisecond
	maxOpenTime = 8 * time.Second

	// confirmTimeout is how much longer an opening may take if it has waited for other connections until
	// openTimeout: its bid must still be committed.
	confirmTimeout = 150 * time.Millisecond

	// repeatPatience is how long a repeated SUBSCRIBE waits for its search. A search needs all shards, and SUBACK does not.
	repeatPatience = time.Second

	// repeatSearchInterval is the least time between two searches for repeated SUBSCRIBEs. A search costs as much as two log
	// entries, so devices that return at about the same time share one.
	repeatSearchInterval = 100 * time.Millisecond

	// maxTakeoverWait is how long a new connection waits for the old one if that one's process has answered,
	// and is therefore about to end it.
	maxTakeoverWait = time.Second

	// awaitBurst and awaitInterval limit the calls to a shard's leader that bring no result: three nodes
	// together make fewer than ten a second.
	awaitBurst    = 4
	awaitInterval = 500 * time.Millisecond

	// settleTimeout is how long a session may count as connected after its connection has closed, while
	// publishes of the connection are unanswered. A shard without a leader gets one in about a second, and a
	// frozen node delays a publish for 4.5 s.
	settleTimeout = 5 * time.Second

	// claimTimeout bounds the wait of a process that comes back from a fence for the shards to say which sessions it still has.
	// The clients of all shards wait meanwhile.
	claimTimeout = 5 * time.Second

	// closeTimeout bounds the wait until the connections of a fenced process have closed. They have nothing
	// to wait for.
	closeTimeout = 10 * time.Second
)

// Messages of one link.
const (
	// minLazyAckQueue and minLazyAckQueueBytes are how much the queue of a session must hold so that its acks
	// may wait: many times what a client finishes in that time.
	minLazyAckQueue      = 1024
	minLazyAckQueueBytes = 16 << 20

	// maxQueuedRetains bounds the retained QoS 0 messages that wait for their shards. Above it, messages are
	// dropped and counted.
	maxQueuedRetains = 1024

	// While a link waits for a Will, it drops and counts QoS 0 messages if maxHeldMessages publishes wait, or
	// if those with QoS 0 have maxHeldBytes. Nothing else limits them.
	maxHeldMessages = 1024
	maxHeldBytes    = 1 << 20

	// maxPickBytes bounds the memory in which unanswered messages name the Shared Subscriptions that get them.
	// Further messages wait.
	maxPickBytes = 4 << 20
)

// Requests of operators.
const (
	// requestTimeout bounds one request that lists or changes sessions or retained messages.
	requestTimeout = 15 * time.Second

	// maxClientsScan limits the clients and subscriptions that are examined for one request of another node.
	// All subscriptions of one client are examined together, even if that exceeds the limit.
	maxClientsScan = 4096
)
