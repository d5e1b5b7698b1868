package leader

import (
	"time"

	"github.com/shoalmq/shoal/cluster/task"
)

const (
	// volatileHoldTime is how long a shard's leader keeps a QoS 0 delivery for a session that no node
	// has fetched. Feeds reach a new leader within a few RetryDelays after its election.
	volatileHoldTime = 500 * time.Millisecond

	// FeedLinger is how much longer a feed to a former leader stays open. In that time the
	// leader says which QoS 0 messages it has received, and sends those that it has.
	FeedLinger = 300 * time.Millisecond

	// feedHeartbeatInterval is the longest time for which a feed to another node is silent.
	feedHeartbeatInterval = time.Second

	// feedSessionEntries is how many entries of one session go into one reply.
	feedSessionEntries = 1024

	// feedReplyBytes bounds one reply on a feed.
	feedReplyBytes = 256 << 10

	// feedParts and feedPartBytes bound the messages of a session that are at the client's node before it
	// can send them: see partWindow. With messages of up to 2 kB and a usual window, a session never
	// reaches this bound. One part is on its way while the other one is being sent.
	feedParts = 2

	feedPartBytes = 256 << 10

	// feedEntryBytes is the least that an entry counts for in a part: its memory at the node.
	feedEntryBytes = 128

	// filtersIntervalMs is how often a node is told the Topic Filters of a session with a backlog.
	filtersIntervalMs = 1000

	// stopsRepeatInterval is how often a leader repeats its stops, which hold for stops.Lifetime. It does so in each
	// progressInterval while their readers move, or while nodes of 0.9.0 need that. stopsMinInterval is the shortest time
	// between two changes.
	stopsRepeatInterval = time.Second
	progressInterval    = 100 * time.Millisecond
	stopsMinInterval    = 5 * time.Millisecond

	// budgetBusyInterval is how often a shard whose queues are long asks the other shards about theirs, budgetIdleInterval how often
	// any other shard checks its own. A burst triggers a check at once. usageMaxAge is for how long the answers serve all leads of a
	// node, usageTimeout how long a shard may take for its answer.
	budgetBusyInterval = 2 * task.Grid
	budgetIdleInterval = 7 * task.Grid
	usageMaxAge        = task.Grid
	usageTimeout       = 500 * time.Millisecond

	// diskMaxAge is for how long the nodes' answers about their disks serve a shard that has tails, diskIdleMaxAge any
	// other shard.
	diskMaxAge     = 4 * task.Grid
	diskIdleMaxAge = time.Minute

	// A report serves other shards for a millisecond for each reportEntriesPerMs entries that it has visited.
	reportEntriesPerMs = 1000

	// A page of a tail is small, because other clients' messages wait behind it. It has minRefillRecords for each
	// refillCommitTime that the disks and the network take, so that slow ones do not slow the reader. It has at most
	// maxRefillRecords, and refillRecordBytes for each record that it may have.
	minRefillRecords  = 256
	maxRefillRecords  = 1024
	refillRecordBytes = 256
	refillCommitTime  = 2 * time.Millisecond
	// maxRefillRest bounds the rest after a page, so that a backlog also drains on a busy node.
	maxRefillRest = 5 * time.Millisecond
	// A tail gets refillsPerArrival records back at once for each new one. So it shrinks at least as fast as it grew,
	// if its reader can follow. For that, refillsInFlight pages may be under way.
	refillsPerArrival = 2
	refillsInFlight   = 2
	// maxOwedRecords bounds the burst after a slow reader has let them add up. It must exceed what is in flight.
	maxOwedRecords = 8 * maxRefillRecords
	// refillRetryDelay is how long a tail pauses if its file cannot be read.
	refillRetryDelay = time.Second
	// maxKeptBlocks bounds the blocks that stay in memory between pages. If more tails are read, each page reads its own.
	maxKeptBlocks = 8

	// forecastInterval is how often a leader measures how fast queues grow. It warns when a queue will be full
	// within fullWarningLeadTime. It writes that warning, and the one about lost messages, at most once
	// in warnInterval.
	forecastInterval    = 32 * task.Grid
	fullWarningLeadTime = 15 * time.Minute
	warnInterval        = time.Minute
	// forecastHorizon is how far a forecast looks ahead. diskTrendSamples measurements make five minutes.
	forecastHorizon  = 30 * 24 * time.Hour
	diskTrendSamples = 64
	// backlogLogInterval is how often the log says how long the disks have room for a growing backlog.
	backlogLogInterval = time.Hour
	// surelySpilling is how many queues can get a tail at once. Of more, some may have to stay in memory.
	surelySpilling = 64
	// idleSample is how many idle queues of each kind a measurement has. They are enough to count as a crowd.
	idleSample = surelySpilling + 1

	// outboxBatchBytes bounds one batch from an outbox.
	outboxBatchBytes = 256 << 10

	// dispatchBatch is how many due messages are matched and proposed at once. The Wills of a
	// dead node's clients fill a few entries each.
	dispatchBatch = 256
	// dispatchBatchBytes ends a batch early, because its messages may be read from disk and copied into the proposals.
	dispatchBatchBytes = 2 << 20

	// announceBatch is how many changes of clients' statuses are announced in one entry if nobody
	// subscribes to them, announceBatchSubscribed if somebody does. The next entry follows after
	// announceBusyDelay if changes are left, and otherwise after announceIdleDelay. So a storm of CONNECTs
	// does not fill the queue of a transient subscriber, which holds 1,000 messages, and few
	// CONNECTs cost at most two commits a second.
	announceBatch = 1000

	announceBatchSubscribed = 100

	announceBusyDelay = 50 * time.Millisecond

	announceIdleDelay = 500 * time.Millisecond
	// announceDetailsDelay replaces announceIdleDelay for statuses with details. They feed tables, whose rows should be right
	// within a second even if an election comes in between.
	announceDetailsDelay = 200 * time.Millisecond

	// relieveInterval is how often a shard's leader checks which members of Shared Subscriptions
	// are behind. A member is reported to have caught up at most once in that time.
	relieveInterval = 300 * time.Millisecond
	// localPatience is how long a member may be behind until the strategy local sends its messages to other nodes. A member is
	// sent few at first, so even a small burst has to wait for a moment.
	localPatience = 5 * time.Second

	// A round of the reliever looks at relieveScan backlogs, passes on up to relieveLimit messages of each Shared Subscription, and
	// makes at most relieveProposals proposals of each kind. The next round follows after relieveDelay, when the messages
	// have got their targets.
	relieveScan      = 1024
	relieveLimit     = 256
	relieveProposals = 64
	relieveDelay     = 10 * time.Millisecond

	// transientPage is how many stored messages may be on their way from a shard to each transient member. They die with its node.
	transientPage = 64
	// refusedLeftoverDelay is the pause after a page of leftover messages that members have refused, and may refuse again.
	refusedLeftoverDelay = time.Second

	// maxActiveSends bounds the sessions for which a shard's leader asks at the same time whether
	// there are retained messages, maxReadingSends those for which it reads pages. Other sessions
	// follow after them. maxFirstPages is how many new retained sends of a session, and of all sessions, begin
	// together, firstSendStep how many do in the first step.
	maxActiveSends = 1024

	maxReadingSends = 16

	maxFirstPages = 256

	firstSendStep = 32

	// maxCarriedWaits is how often a page waits for others that carry large messages of its topics. A topic that changes all
	// the time is different in each page.
	maxCarriedWaits = 3

	// sendPagesPerTurn is how many pages of one retained send are committed before other sessions get their
	// turn.
	sendPagesPerTurn = 8

	// readRetainedPage and retainedPageBytes bound one page of retained messages. A page is large
	// enough to share the cost of a commit and of the questions to all nodes that come before
	// it, and small enough that no connection waits for long.
	retainedPage = 1024

	retainedPageBytes = 256 << 10

	// firstPagesBytes bounds the first pages that are read together for a transient session; the last page may exceed it.
	// They are read in steps of firstPagesStep to firstPagesMaxStep pages. No step begins after firstPagesTime.
	firstPagesBytes   = 1 << 20
	firstPagesStep    = 8
	firstPagesMaxStep = 128
	firstPagesTime    = 5 * time.Second

	// maxPageRefills is how often shards are asked for more messages of a page, one after the other.
	maxPageRefills = 16

	// anyRetainedPage is for how many Topic Filters a shard looks for retained messages in one
	// hold of the lock. That takes at most some hundred microseconds.
	anyRetainedPage = 64

	// waitingPage is how many queue entries are read in one hold of the lock when an operator
	// asks for the messages of a topic: less than a millisecond. maxWaitingScanned bounds the entries
	// that are examined, maxWaitingLoads and maxWaitingBytes those of them that are read from the disk.
	// waitingBatchBytes is how many bytes of these are in memory at the same time, and one message.
	waitingPage = 4096

	maxWaitingScanned = 200_000

	maxWaitingLoads = 20_000

	maxWaitingBytes = 256 << 20

	waitingBatchBytes = 1 << 20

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
	// of portionBytes after that. The leader looks again every congestedPollInterval, and does not wait for a feed from which
	// nothing was taken for congestedTime.
	congestedBytes        = VolatileBytes / 4
	portionBytes          = VolatileBytes / 32
	congestedPollInterval = time.Millisecond
	congestedTime         = 500 * time.Millisecond

	// AwayTimeout is how long a shard may fail to answer before waiting connections are
	// closed. It is longer than an election, the end of a lease and a fence together.
	AwayTimeout = 15 * time.Second
)

const (
	// SettleAsk is how long a node may take to answer. The wait may take longer, until a shard
	// has a leader; then the node is asked again.
	SettleAsk = time.Second

	// settleMinInterval is the least time between two waits of a node. Each asks all nodes and shards,
	// so in a storm of SUBSCRIBEs many have to share one.
	settleMinInterval = 10 * time.Millisecond

	// stormSearchInterval is how often retained sends without a new route begin in a storm of CONNECTs. All shards then share one search,
	// and each needs one entry for the retained sends that find nothing. SUBACK waits for that.
	stormSearchInterval = 100 * time.Millisecond

	// searchGatherTimeout is how long a search waits for the nodes at which many clients are connecting. They ask when
	// the same entry of the directory has become visible, so nearly at the same time.
	searchGatherTimeout = 30 * time.Millisecond

	// settlePollInterval is how often a shard's leader checks again. An answer takes about as long as
	// a commit.
	settlePollInterval = 2 * time.Millisecond
)

const (
	// sendRetryDelay is the delay before a retained send is tried again whose queue had no room.
	sendRetryDelay = time.Second
)

// confirmTimeout bounds one confirmation of leadership, so that requests to a deposed leader
// do not wait for long.
const confirmTimeout = 2 * time.Second
