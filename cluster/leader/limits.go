package leader

import (
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// holdTime is how long a shard's leader keeps a QoS 0 delivery for a session that no node
	// has fetched. Feeds reach a new leader within a few RetryDelays after its election.
	holdTime = 500 * time.Millisecond

	// FeedLinger is how much longer a feed to a former leader stays open. In that time the
	// leader says which QoS 0 messages it has received, and sends those that it has.
	FeedLinger = 300 * time.Millisecond

	feedBeat = time.Second

	// feedSessionEntries is how many entries of one session go into one reply.
	feedSessionEntries = 1024

	// feedReplyBytes bounds one reply on a feed.
	feedReplyBytes = 256 << 10

	// feedParts and feedPartBytes bound the messages of a session that are at the client's node before it
	// can send them: see ahead. Of messages up to 2 kB a session with a usual window never has so many
	// unfinished ones. One part is on its way while the other one is being sent.
	feedParts = 2

	feedPartBytes = 256 << 10

	// feedEntryBytes is the least that an entry counts for in a part: its memory at the node.
	feedEntryBytes = 128

	// filtersEveryMs is how often a node is told the Topic Filters of a session with a backlog.
	filtersEveryMs = 1000

	// blockingEvery is how often a leader repeats which queues block their publishers; nodes believe it for half a
	// second. blockingPace is the shortest time between two changes.
	blockingEvery = 100 * time.Millisecond
	blockingPace  = 5 * time.Millisecond

	// budgetEvery is how often a shard whose queues are long asks the other shards about theirs, budgetRest how often
	// any other looks at its own. A burst waits for neither. censusAge is for how long the answers serve all leads of a
	// node, censusTimeout how long a shard may take for its answer.
	budgetEvery   = 2 * task.Grid
	budgetRest    = 7 * task.Grid
	censusAge     = task.Grid
	censusTimeout = 500 * time.Millisecond

	// reclaimPage bounds the entries that one Budget drops, because apply waits meanwhile.
	reclaimPage = 16_384

	// forecastEvery is how often a leader measures how fast queues grow. It warns fullWarning before one is full.
	// It writes that warning, and the one about lost messages, at most once in warnEvery.
	forecastEvery = 32 * task.Grid
	fullWarning   = 15 * time.Minute
	warnEvery     = time.Minute

	// outboxBatchBytes bounds one batch from an outbox.
	outboxBatchBytes = 256 << 10

	// dispatchPage is how many due messages are matched and proposed at once. The Wills of a
	// dead node's clients fill a few entries each.
	dispatchPage = 256

	// announcePage is how many changes of clients' statuses are announced in one entry if nobody
	// subscribes to them, announceHeard if somebody does. The next entry follows after
	// announcePace if changes are left, and otherwise after announceRest. So a storm of CONNECTs
	// does not fill the queue of a transient subscriber, which holds 1,000 messages, and few
	// CONNECTs cost at most two commits a second.
	announcePage = 1000

	announceHeard = 100

	announcePace = 50 * time.Millisecond

	announceRest = 500 * time.Millisecond

	// relieveInterval is how often a shard's leader checks which members of Shared Subscriptions
	// are behind. A member is reported to have caught up at most once in that time.
	relieveInterval = 300 * time.Millisecond

	// A round of the reliever looks at relieveScan backlogs, passes on up to relieveLimit messages of each Shared Subscription, and
	// makes at most relievePage proposals of each kind. The next round follows after relievePace, when the messages
	// have got their targets.
	relieveScan  = 1024
	relieveLimit = 256
	relievePage  = 64
	relievePace  = 10 * time.Millisecond

	// blindRelievePace is the pace before stream.FormatFlow, where no route says that members are behind.
	blindRelievePace = 400 * time.Millisecond

	// replayingAtOnce bounds the sessions for which a shard's leader asks at the same time whether
	// there are retained messages, replaysAtOnce those for which it reads pages. Other sessions
	// follow after them. replaysTogether is how many new replays of a session, and of all sessions, begin
	// together, replaysFirst how many do in the first step.
	replayingAtOnce = 1024

	replaysAtOnce = 16

	replaysTogether = 256

	replaysFirst = 32

	// replayPages is how many pages of one replay are committed before other sessions get their
	// turn.
	replayPages = 8

	// retainedPage and retainedPageBytes bound one page of retained messages. A page is large
	// enough to share the cost of a commit and of the questions to all nodes that come before
	// it, and small enough that no connection waits for long.
	retainedPage = 1024

	retainedPageBytes = 256 << 10

	// firstPagesBytes bounds the first pages that are read together for a transient session; the last page may exceed it.
	// They are read in steps of firstPagesStep to firstPagesMostStep pages. No step begins after firstPagesTime.
	firstPagesBytes    = 1 << 20
	firstPagesStep     = 8
	firstPagesMostStep = 128
	firstPagesTime     = 5 * time.Second

	// retainedParts is how often shards are asked for more messages of a page, one after the other.
	retainedParts = 16

	// anyRetainedPage is for how many Topic Filters a shard looks for retained messages in one
	// hold of the lock. That takes at most some hundred microseconds.
	anyRetainedPage = 64

	// waitingPage is how many queue entries are read in one hold of the lock when an operator
	// asks for the messages of a topic: less than a millisecond. waitingScan bounds the entries
	// that are examined, waitingLoads and waitingBytes those of them that are read from the disk.
	// waitingPart is how many bytes of these are in memory at the same time, and one message.
	waitingPage = 4096

	waitingScan = 200_000

	waitingLoads = 20_000

	waitingBytes = 256 << 20

	waitingPart = 1 << 20

	// TakeoverAsk is how long a new connection waits for a process that has its session, and
	// how long a call to that process or to a shard's leader may take. A dead node must not
	// delay the new connection for longer.
	TakeoverAsk = 500 * time.Millisecond

	// TakeoverPage bounds the connections in one such call.
	TakeoverPage = 1024

	// VolatileBytes bounds the QoS 0 messages that wait for one node or for one shard's
	// leader: some hundred milliseconds of a busy link. Messages above it are dropped and
	// counted.
	VolatileBytes = 8 << 20

	// congestedBytes in a feed make the leader wait before it takes more QoS 0 messages. Each node may add a portion
	// of portionBytes after that. The leader looks again every congestedPace, and does not wait for a feed from which
	// nothing was taken for congestedTime.
	congestedBytes = VolatileBytes / 4
	portionBytes   = VolatileBytes / 32
	congestedPace  = time.Millisecond
	congestedTime  = 500 * time.Millisecond

	// AwayTimeout is how long a shard may fail to answer before waiting connections are
	// closed. It is longer than an election, the end of a lease and a fence together.
	AwayTimeout = 15 * time.Second
)
