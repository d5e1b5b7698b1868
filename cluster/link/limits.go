package link

import (
	"time"
)

const (
	openBackoff = 0.7

	// openGoal is how long an Open should take: a fraction of openTimeout, and several
	// commits. If Opens take longer, the limit (see admission) is multiplied by openBackoff.
	// Otherwise it grows by openStep for each full round of answers.
	openGoal = 250 * time.Millisecond

	openLeast = 16

	openMost = 16384

	// openStart is the first limit for the unanswered Opens of a process at a shard: enough
	// for a burst of several batches. openMost bounds the limit because of memory. openLeast
	// keeps some Opens going, so that the limit can grow again.
	openStart = 1024

	openStep = 16.0

	// settleTimeout is how long a session may count as connected after its connection has
	// closed, while publishes of the connection are unanswered. A shard without a leader gets
	// one in about a second, and a frozen node delays a publish for 4.5 s.
	settleTimeout = 5 * time.Second

	// confirmTime is how much longer an opening may take if it has waited for other
	// connections until openTimeout: its bid must still be committed.
	confirmTime = 150 * time.Millisecond

	// openTimeout is how long a CONNECT waits for a shard that answers nothing. The client shall then have its
	// answer within 2 s. A shard that is merely slow gets up to openLongest, because another attempt would be no
	// faster. Many clients give up after 10 s.
	openTimeout = 1800 * time.Millisecond
	openLongest = 8 * time.Second

	// takeoverMost is how long a new connection waits for the old one if its process has
	// answered, and is about to end it.
	takeoverMost = time.Second

	// closeTimeout bounds the wait until the connections of a fenced process have closed. They
	// have nothing to wait for.
	closeTimeout = 10 * time.Second

	// lazyQueue and lazyQueueBytes are how much the queue of a session must hold so that its acks
	// may wait: many times what a client finishes in that time.
	lazyQueue      = 1024
	lazyQueueBytes = 16 << 20

	// lazyRetains bounds the retained QoS 0 messages of one connection that wait for their
	// shards. Above it, messages are dropped and counted.
	lazyRetains = 1024

	// heldVolatiles bounds the publishes of one connection that wait before messages of QoS 0 are dropped
	// and counted, heldVolatileBytes the size of those with QoS 0: nothing else limits them.
	heldVolatiles     = 1024
	heldVolatileBytes = 1 << 20

	// pickedBytes bounds what the unanswered messages of one connection take because they name the Shared
	// Subscriptions that get them. Further messages wait, and are tried again after a short delay.
	pickedBytes = 4 << 20

	// awaitBurst and awaitEvery limit the calls to a shard's leader that bring no result:
	// three nodes together make fewer than ten a second.
	awaitBurst = 4

	awaitEvery = 500 * time.Millisecond

	// clientsScan limits the clients and subscriptions that are examined for one request of
	// another node. A client's subscriptions are examined together, also if they are more.
	clientsScan = 4096
)
