package shard

import (
	"cmp"
	"math"

	"github.com/shoalmq/shoal/broker/topic"
	"github.com/shoalmq/shoal/cluster/shard/body"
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
	// Presence is no limit, but must also be the same on all replicas: subscribers are told when
	// clients connect and go. Log entries have it since format 12.
	Presence bool
	// SeparateCopies is like Presence: each matching subscription with a Subscription Identifier gets
	// its own copy of a message. Log entries have it since format 13.
	SeparateCopies bool
}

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
	}}
}

func limitsFromProto(c *shoalpb.ShardLimits) Limits {
	return Limits{
		QueueMessages: c.QueueMessages, QueueBytes: c.QueueBytes, Subscriptions: c.Subscriptions,
		RetainedMessages: c.RetainedMessages, RetainedBytes: c.RetainedBytes,
		SubscriptionBytes: c.SubscriptionBytes, WillBytes: c.WillBytes, Sessions: c.Sessions, HeldBytes: c.HeldBytes, Queued: c.Queued,
		Presence: c.Presence, SeparateCopies: c.SeparateCopies,
	}
}

// Constants that apply uses and that are the same in every build, each with its reason. A
// build that changes one must do so only from a new format of entries on. The packages
// body, queue, outbox, quota and statefile have more of them.
const (
	// maxLimit means no limit in practice; it fits a 32-bit int.
	maxLimit = 1<<31 - 1

	// windowMessages and windowBytes bound what a large window takes of a queue, however long that may be.
	windowMessages = 1 << 16
	windowBytes    = 128 << 20

	// The own rooms of all queues together are a roomsPart of Limits.Queued, or up to fewRooms entries if that is
	// more. Each has between leastRoom and mostRoom entries.
	guaranteedDivisor  = 6
	minGuaranteedTotal = 4096
	minGuaranteedRoom  = 4
	maxGuaranteedRoom  = 100

	// debtRows is how many rows are searched for the longest queues, for each entry that these lose.
	sessionsPerDebtEntry = 8

	// sharedLimits is how many different limits are kept for sessions to share. They come
	// from the configuration of nodes, which hardly differs.
	maxInternedLimits = 64

	// pickScan is how many members of a Shared Subscription are compared for one message,
	// beginning with the next in turn. That takes about a microsecond.
	pickScan = 64

	// longFilter is the length in bytes up to which a Topic Filter is limited only by the
	// number of a session's subscriptions: ten thousand such filters take a megabyte. The
	// length of longer filters is counted; sessions without any need no counter.
	longFilter = 100

	// bearers is up to how many subscribers of a Topic Filter one of them pays for the
	// filter's memory. If there are more, what all pay for their own subscriptions covers
	// it, together with core.sharedBytes.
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

	// maxReceived limits the unfinished QoS 2 exchanges of one publisher. Nodes accept at
	// most 1,024 at a time from a connection, and far fewer from MQTT 5 clients. But an
	// MQTT 3 client, which is not told a limit, may resume with as many from former
	// connections, and begin new ones before it has finished those. oldMaxReceived is the
	// limit in format 1.
	maxExchanges        = 4096
	maxExchangesFormat1 = 1024
	// All sessions together may have a part of Limits.Queued as unfinished exchanges, which take about 110
	// bytes each. A session may always have fewExchanges.
	exchangeDivisor     = 4
	guaranteedExchanges = 16

	// The replays of all sessions together may remember a part of Limits.HeldBytes, but at least leastNoted bytes. Those
	// of a session may always remember fewNoted bytes, and those of a user userNoted bytes: another user's many sessions
	// may have filled the rest with their fewNoted. A replay that forgets all the time never ends.
	liveTopicsDivisor      = 4
	minLiveTopicsBytes     = 64 << 10
	userLiveTopicsBytes    = 16 << 10
	sessionLiveTopicsBytes = 1 << 10

	// longClient is for how many bytes of its Client Identifier a session counts as another one.
	longClient = 256

	// longTopic is for how many bytes of its topic a retained message counts as another one: topics are
	// always in memory, on every replica.
	longTopic = 256

	// deadlinePage and deadlineRefs limit the work that passed deadlines cause in one
	// entry: the number of sessions, and the queue entries that end with them. This takes a
	// few milliseconds of apply. The leader proposes a Tick for the next page.
	deadlinePage    = 1000
	deadlineEntries = 100_000

	// sweepPage limits the sessions and outbox entries that one entry sweeps after a fence:
	// a few milliseconds of apply. The leader proposes Ticks for the next pages, so 100,000
	// sessions take about fifty commits.
	sweepPage = 2000

	// minGone is how many ended connections may remain in a process's list before the list
	// is compacted.
	maxGaps = 64

	// retainedScan limits how many topic levels one read of retained messages visits
	// without a result. Apply waits meanwhile, for about a millisecond.
	retainedScan = 4096

	// mayRetainScan is the same for the question whether there is any. It must be above
	// topic.MaxLevels, or a long filter would always look as if it matched something.
	mayRetainScan = 2 * topic.MaxLevels
	// sessionScan limits the sessions, or with their subscriptions the sum of both, that are
	// visited for one page of a list: about 1 ms.
	sessionScan = 4096

	// replayQueue is the number of unfinished entries up to which a replay of retained
	// messages fills a queue at first. The replay goes on when half of them are finished. Then
	// the number doubles, up to replayQueueMost. So a client that keeps up does not wait for
	// pages, and the queues of many clients that do not keep up stay short.
	firstReplayFill = 512
	maxReplayFill   = 4096

	// maxCommands limits the commands of one entry: the number of a connection has
	// positionBits for the command's place. Leaders make entries of up to 512 commands.
	positionBits = 20
	maxCommands  = 1<<positionBits - 1
)

// filterBytes returns approximately how much memory a Topic Filter takes, here and among
// the routes of each node. Each level is a node of a tree.
func filterBytes(filter string) int {
	levels := 1
	for i := range len(filter) {
		levels += boolToInt(filter[i] == '/')
	}
	return filterOverhead + levels*levelBytes + 4*len(filter)
}

// willBytes returns approximately how much memory a Will takes; w may be nil.
func willBytes(w *shoalpb.Will) int {
	if w == nil {
		return 0
	}
	return willOverhead + body.ContentBytes(w.Message)
}

// sessionLimits limit one session: the unfinished entries of its queue, and its subscriptions.
// Sessions with equal limits share one value.
type sessionLimits struct {
	messages int
	bytes    int
	policy   shoalpb.QueuePolicy
	// subscriptions is the limit of the session, 0 for the shard's.
	subscriptions int
	// reserved is the room of the queue, if it is larger than that of every queue.
	reserved int
}

// internLimits returns the limits that a session asks for; nil means the shard's.
func (m *machine) internLimits(l *shoalpb.QueueLimits) *sessionLimits {
	if l == nil {
		return nil
	}
	want := sessionLimits{
		messages: int(min(l.Messages, maxLimit)), bytes: int(min(l.Bytes, maxLimit)), policy: l.Policy,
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

// limitsOf returns the limits in force for a session: its own, and the shard's where it has
// none.
func (m *machine) limitsOf(s *session) sessionLimits {
	var l sessionLimits
	if s.extra != nil && s.extra.limits != nil {
		l = *s.extra.limits
	}
	setDefault(&l.messages, int(min(m.limits.QueueMessages, maxLimit)))
	setDefault(&l.bytes, int(min(m.limits.QueueBytes, maxLimit)))
	setDefault(&l.subscriptions, maxLimit)
	l.subscriptions = int(min(uint64(l.subscriptions), m.limits.Subscriptions))
	return l
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
