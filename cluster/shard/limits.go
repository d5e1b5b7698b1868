package shard

import (
	"cmp"
	"math"

	mqtt "github.com/shoalmq/shoal/broker/session"
	"github.com/shoalmq/shoal/broker/topic"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Limits are the limits that apply uses and that may differ between nodes, by configuration
// or by build. So they are part of the replicated state. If the shard's leader has others,
// it proposes its own (Proposal). 0 means the value of FirstLimits.
type Limits struct {
	// QueueMessages and QueueBytes limit the unfinished queue entries of a session that has
	// no limits of its own.
	QueueMessages, QueueBytes uint64
	// Subscriptions limits the subscriptions of one session. SubscriptionBytes limits the
	// total length of its filters that are longer than longFilter.
	Subscriptions, SubscriptionBytes uint64
	// WillBytes limits the size of a Will, Sessions the number of durable sessions.
	WillBytes, Sessions uint64
	// HeldBytes limits the memory for the subscriptions and Wills of all sessions. Queued
	// limits the entries of all queues, unless the shard has a budget (Machine.QueueUsage). Log
	// entries have both since format 12.
	HeldBytes, Queued uint64
	// RetainedMessages and RetainedBytes limit the number and total size of retained
	// messages.
	RetainedMessages, RetainedBytes uint64
	// Presence is not a limit, but must also be the same on all replicas: subscribers are told when
	// clients connect and disconnect. Log entries have it since format 12.
	Presence bool
	// SeparateCopies is like Presence: each matching subscription with a Subscription Identifier gets
	// its own copy of a message. Log entries have it since format 13.
	SeparateCopies bool

	// Log entries have the fields below since format 14. For most of them 0 means a value that suits the others: see
	// updateTailSizes.

	// A queue gets a tail when it has HeadMessages or HeadBytes unsent, or sooner if Queued is near. With HeadMessages 0,
	// or without a disk budget, none does.
	HeadMessages, HeadBytes uint64
	// BlockBytes and PartBytes are the sizes at which a tail begins a new block and a new file. OpenBytes limits the
	// records of all tails that wait in memory for that.
	BlockBytes, PartBytes, OpenBytes uint64
	// Tails limits the tails of ordinary sessions.
	Tails uint64
	// QueuedCountsTails: Queued also limits the records of tails, and not only the entries in memory.
	QueuedCountsTails bool
}

// NoLimit is the highest limit of a queue, which no queue reaches. JSON can hold it.
const NoLimit = min(1<<53-1, math.MaxInt)

// FirstLimits are in force in a shard until a leader proposes others. They must never
// change: a build that wants other limits lets its leaders propose them.
var FirstLimits = Limits{
	// Enough for a client that is away for a day and gets one message of 2.6 KB per second.
	QueueMessages: 100_000,
	QueueBytes:    256 << 20,
	// One session's row stays below a megabyte.
	Subscriptions:     10_000,
	SubscriptionBytes: math.MaxUint64,
	WillBytes:         math.MaxUint64,
	Sessions:          math.MaxUint64,
	HeldBytes:         math.MaxUint64,
	Queued:            math.MaxUint64,
	RetainedMessages:  1_000_000,
	RetainedBytes:     math.MaxUint64,
}

// Or returns l, with the values of others where l has 0.
func (l Limits) Or(others Limits) Limits {
	return Limits{
		QueueMessages:     cmp.Or(l.QueueMessages, others.QueueMessages),
		QueueBytes:        cmp.Or(l.QueueBytes, others.QueueBytes),
		Subscriptions:     cmp.Or(l.Subscriptions, others.Subscriptions),
		SubscriptionBytes: cmp.Or(l.SubscriptionBytes, others.SubscriptionBytes),
		WillBytes:         cmp.Or(l.WillBytes, others.WillBytes),
		Sessions:          cmp.Or(l.Sessions, others.Sessions),
		HeldBytes:         cmp.Or(l.HeldBytes, others.HeldBytes),
		Queued:            cmp.Or(l.Queued, others.Queued),
		RetainedMessages:  cmp.Or(l.RetainedMessages, others.RetainedMessages),
		RetainedBytes:     cmp.Or(l.RetainedBytes, others.RetainedBytes),
		Presence:          l.Presence || others.Presence,
		SeparateCopies:    l.SeparateCopies || others.SeparateCopies,
		HeadMessages:      cmp.Or(l.HeadMessages, others.HeadMessages),
		HeadBytes:         cmp.Or(l.HeadBytes, others.HeadBytes),
		BlockBytes:        cmp.Or(l.BlockBytes, others.BlockBytes),
		PartBytes:         cmp.Or(l.PartBytes, others.PartBytes),
		OpenBytes:         cmp.Or(l.OpenBytes, others.OpenBytes),
		Tails:             cmp.Or(l.Tails, others.Tails),
		QueuedCountsTails: l.QueuedCountsTails || others.QueuedCountsTails,
	}
}

// Proposal returns the proposal that puts l in force. Format 1 does not have it. HeldBytes and Queued
// are left out if they are unlimited, which is their default.
func (l Limits) Proposal() *shoalpb.Proposal {
	if l.HeldBytes == FirstLimits.HeldBytes {
		l.HeldBytes = 0
	}
	if l.Queued == FirstLimits.Queued {
		l.Queued = 0
	}
	return &shoalpb.Proposal{Limits: &shoalpb.ShardLimits{
		QueueMessages: l.QueueMessages, QueueBytes: l.QueueBytes, Subscriptions: l.Subscriptions,
		RetainedMessages: l.RetainedMessages, RetainedBytes: l.RetainedBytes,
		SubscriptionBytes: l.SubscriptionBytes, WillBytes: l.WillBytes, Sessions: l.Sessions, HeldBytes: l.HeldBytes, Queued: l.Queued,
		Presence: l.Presence, SeparateCopies: l.SeparateCopies,
		HeadMessages: l.HeadMessages, HeadBytes: l.HeadBytes, BlockBytes: l.BlockBytes, PartBytes: l.PartBytes,
		OpenBytes: l.OpenBytes, Tails: l.Tails, QueuedCountsTails: l.QueuedCountsTails,
	}}
}

func limitsFromProto(c *shoalpb.ShardLimits) Limits {
	return Limits{
		QueueMessages: c.QueueMessages, QueueBytes: c.QueueBytes, Subscriptions: c.Subscriptions,
		RetainedMessages: c.RetainedMessages, RetainedBytes: c.RetainedBytes,
		SubscriptionBytes: c.SubscriptionBytes, WillBytes: c.WillBytes, Sessions: c.Sessions, HeldBytes: c.HeldBytes, Queued: c.Queued,
		Presence: c.Presence, SeparateCopies: c.SeparateCopies,
		HeadMessages: c.HeadMessages, HeadBytes: c.HeadBytes, BlockBytes: c.BlockBytes, PartBytes: c.PartBytes,
		OpenBytes: c.OpenBytes, Tails: c.Tails, QueuedCountsTails: c.QueuedCountsTails,
	}
}

// Constants that apply uses and that are the same in every build, each with its reason. A
// build that changes one must do so only from a new format of entries on. The packages
// body, queue, outbox, quota and statefile have more of them.
const (
	// maxLimit is the highest limit of a queue without a tail; it fits a 32-bit int.
	maxLimit = 1<<31 - 1

	// windowMessages and windowBytes limit how much of a queue a large window may take, however long
	// the queue is.
	windowMessages = 1 << 16
	windowBytes    = 128 << 20

	// The guaranteed rooms of all queues add up to Limits.Queued / guaranteedDivisor, or to at most
	// minGuaranteedTotal entries if that is more. Each queue gets between minGuaranteedRoom and
	// maxGuaranteedRoom entries.
	guaranteedDivisor  = 6
	minGuaranteedTotal = 4096
	minGuaranteedRoom  = 4
	maxGuaranteedRoom  = 100

	// A head may take this part of what is free of the limit for all queues, but at least minHead entries. That of a
	// connected client is longer, so that a burst does not go through files.
	headDivisor         = 32
	attachedHeadDivisor = 8
	minHead             = 128
	maxHeadBytes        = 32 << 20
	// maxRefill is the most unsent entries that refills keep in a head. With many more, most of them would be written
	// to the state file on their way through.
	maxRefill = 8192

	// A block is compressed and read as a whole. A part is a file, and a row in memory.
	defaultBlockBytes = 256 << 10
	defaultPartBytes  = 4 << 20
	minPartBytes      = 16 << 10
	// minParts is how many sealed parts a shard may have, however little memory there is.
	minParts = 1 << 15
	// recordOverhead is about what a record takes besides the contents of its message.
	recordOverhead = 24

	// Every log entry looks at every tail, and all tails share Limits.OpenBytes. The last quarter of them is for queues
	// of longQueue messages.
	minTails  = 128
	maxTails  = 512
	longQueue = 1024
	// A message starts tails only as long as the copies of burstMessages like it fit into Limits.OpenBytes, or are fewer than
	// minSpilledCopies.
	burstMessages    = 256
	minSpilledCopies = 8
	// inTransitBytes is what publishers may send until they learn that a tail blocks them.
	inTransitBytes = 16 << 20
	// maxReservedBytes bounds the reserved messages that may exceed the disk budget, or large ones would fill any disk. It is
	// what a queue holds without a tail.
	maxReservedBytes = maxLimit

	// sessionsPerDebtEntry limits the cost of payDebt: it scans at most this many sessions for each
	// entry of debt.
	sessionsPerDebtEntry = 8

	// maxInternedLimits is how many different sessionLimits are kept for sessions to share. They come
	// from the configuration of nodes, which hardly differs.
	maxInternedLimits = 64

	// pickScan is how many members of a Shared Subscription are compared for one message,
	// beginning with the next in turn. That takes about a microsecond.
	pickScan = 64

	// longFilter is the length in bytes up to which a Topic Filter is limited only by the
	// number of a session's subscriptions: ten thousand such filters take a megabyte. The
	// length of longer filters is counted; sessions without any need no counter.
	longFilter = 100

	// maxChargedSubscribers: if a Topic Filter has at most this many subscribers, one of them is
	// charged for the filter's memory. If it has more, the charges for their own subscriptions cover
	// it, together with filterSurcharge.
	maxChargedSubscribers = 16

	// Measured memory of subscriptions and Wills. A Topic Filter takes filterOverhead,
	// levelBytes for each level, and four times its length, here and among the routes of
	// the node. Each session that subscribes to it takes subscriptionBytes more. A Will
	// takes willOverhead besides its contents.
	subscriptionBytes = 64
	filterOverhead    = 350
	levelBytes        = 220
	willOverhead      = 350

	// defaultRestoreBytes is enough for everything that a small shard has.
	defaultRestoreBytes = 64 << 20

	// maxExchanges limits the unfinished QoS 2 exchanges of one publisher. Nodes accept at most 1,024
	// at a time from a connection, and far fewer from MQTT 5 clients. But an MQTT 3 client, which is
	// not told a limit, may resume with as many from former connections, and begin new ones before it
	// has finished those.
	maxExchanges        = 4096
	maxExchangesFormat1 = 1024
	// All sessions together may have Limits.Queued / exchangeDivisor unfinished exchanges, which take
	// about 110 bytes each. A session may always have guaranteedExchanges.
	exchangeDivisor     = 4
	guaranteedExchanges = 16

	// The live topics of all replays may take Limits.HeldBytes / liveTopicsDivisor, but at least
	// minLiveTopicsBytes. A session may always use sessionLiveTopicsBytes. A user may always use
	// userLiveTopicsBytes, because another user's many sessions may have taken the rest, and a replay
	// that keeps forgetting its live topics never ends.
	liveTopicsDivisor      = 4
	minLiveTopicsBytes     = 64 << 10
	userLiveTopicsBytes    = 16 << 10
	sessionLiveTopicsBytes = 1 << 10

	// A session counts as one more session for every longClient bytes of its Client Identifier.
	longClient = 256

	// A retained message counts as one more message for every longTopic bytes of its topic, because
	// topics are always in memory on every replica.
	longTopic = 256

	// deadlinePage and deadlineEntries limit the work that passed deadlines cause in one
	// entry: the number of sessions, and the queue entries that end with them. This takes a
	// few milliseconds of apply. The leader proposes a Tick for the next page.
	deadlinePage    = 1000
	deadlineEntries = 100_000

	// sweepPage limits the sessions and outbox entries that one entry sweeps after a fence:
	// a few milliseconds of apply. The leader proposes Ticks for the next pages, so 100,000
	// sessions take about fifty commits.
	sweepPage = 2000

	// maxGaps is how many ended connections may remain in a process's list before the list
	// is compacted.
	maxGaps = 64

	// retainedScan limits how many topic levels one read of retained messages visits,
	// even if none of them matches. Apply waits during the read, for about a millisecond.
	retainedScan = 4096

	// mayRetainScan is the same limit for MayRetain. It must be above topic.MaxLevels, or a long filter
	// would always seem to match something.
	mayRetainScan = 2 * topic.MaxLevels
	// sessionScan limits the sessions, or with their subscriptions the sum of both, that are
	// visited for one page of a list: about 1 ms.
	sessionScan = 4096

	// firstReplayFill is the number of unfinished entries up to which a replay fills a queue at first.
	// The replay continues when half of them are finished. Then the number doubles, up to
	// maxReplayFill. So a client that keeps up does not wait for pages, and the queues of many slow
	// clients stay short.
	firstReplayFill = 512
	maxReplayFill   = 4096

	// maxCommands limits the commands of one entry: the number of a connection has
	// positionBits for the command's place. Leaders make entries of up to 512 commands.
	positionBits = 20
	maxCommands  = 1<<positionBits - 1
)

// sessionLimits limit one session: the unfinished entries of its queue, and its subscriptions. Sessions
// with equal limits share one value.
type sessionLimits struct {
	messages int
	bytes    int
	policy   shoalpb.QueuePolicy
	// subscriptions is the limit of the session, 0 for the shard's.
	subscriptions int
	// reserved is the guaranteed room of the queue, if it is larger than the common one.
	reserved int
}

// internLimits returns the limits that a session asks for, shared with other sessions if possible. nil
// means the shard's limits.
func (m *machine) internLimits(l *shoalpb.QueueLimits) *sessionLimits {
	if l == nil {
		return nil
	}
	want := sessionLimits{
		messages: m.capLimit(l.Messages), bytes: m.capLimit(l.Bytes), policy: l.Policy,
		subscriptions: int(min(l.Subscriptions, maxLimit)), reserved: int(min(l.Reserved, maxLimit)),
	}
	if want == (sessionLimits{}) {
		return nil
	}
	if known := m.internedLimits[want]; known != nil {
		return known
	}
	if len(m.internedLimits) < maxInternedLimits {
		m.internedLimits[want] = &want
	}
	return &want
}

func (l *sessionLimits) row() *shoalpb.QueueLimits {
	if l == nil {
		return nil
	}
	return &shoalpb.QueueLimits{
		Messages: uint64(l.messages), Bytes: uint64(l.bytes), Policy: l.policy, Subscriptions: uint64(l.subscriptions), Reserved: uint64(l.reserved),
	}
}

// capLimit returns a limit of a queue, or the highest one that the format has.
func (m *machine) capLimit(limit uint64) int {
	if m.rules.LargeLimits {
		return int(min(limit, NoLimit))
	}
	return int(min(limit, maxLimit))
}

// limitsOf returns the limits in force for a session. Only a queue with a tail may exceed maxLimit.
func (m *machine) limitsOf(s *session) sessionLimits {
	l := m.configuredLimits(s)
	if s.tail() == nil {
		l.messages, l.bytes = min(l.messages, maxLimit), min(l.bytes, maxLimit)
	}
	return l
}

// shownLimits returns the limits that the queue of s would reach, and whether it would have a tail by then.
func (m *machine) shownLimits(s *session) (l sessionLimits, spills bool) {
	if s.tail() != nil || m.mayStartTail(s) {
		return m.configuredLimits(s), true
	}
	return m.limitsOf(s), false
}

// configuredLimits returns the session's own limits, and the shard's where it has none.
func (m *machine) configuredLimits(s *session) sessionLimits {
	var l sessionLimits
	if s.extra != nil && s.extra.limits != nil {
		l = *s.extra.limits
		if mqtt.IsConnector(s.client) { // format 13 has stored maxLimit for "none"; only a tail gets beyond it
			l.messages, l.bytes = uncapped(l.messages), uncapped(l.bytes)
		}
	}
	setDefault(&l.messages, m.capLimit(m.limits.QueueMessages))
	setDefault(&l.bytes, m.capLimit(m.limits.QueueBytes))
	setDefault(&l.subscriptions, maxLimit)
	l.subscriptions = int(min(uint64(l.subscriptions), m.limits.Subscriptions))
	return l
}

func uncapped(limit int) int {
	if limit == maxLimit {
		return NoLimit
	}
	return limit
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Limits returns the limits in force.
func (m *machine) Limits() Limits { return m.limits }

// applyLimits puts the limits in force that a leader proposes. Existing sessions and messages
// stay, even if they exceed the new limits.
func (m *machine) applyLimits(c *shoalpb.ShardLimits) {
	before := m.limits
	m.proposedLimits, m.limits = c, limitsFromProto(c).Or(m.cfg.limits)
	m.updateTailSizes()
	if before.QueueMessages != m.limits.QueueMessages || before.QueueBytes != m.limits.QueueBytes {
		for _, s := range m.sessions.byClient { // rare: nodes of one build have the same limits
			m.updateReplayReady(s)
		}
	}
}
