package shard

import (
	"cmp"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/backlog"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/internal/retained"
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

	// Log entries have the fields below since format 14. For most of them 0 means a value that suits the others.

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

	// AutoPolicy: queues without a policy of their own have auto, and not drop-oldest. Log entries have it since format 19.
	AutoPolicy bool
	// AutoRetainedBytes is 0 if somebody has chosen RetainedBytes. Otherwise the shard sets that to this value, or higher
	// for what it has from an upgrade, a restore or a move. Log entries have it since format 20.
	AutoRetainedBytes uint64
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
		HeadMessages:      cmp.Or(l.HeadMessages, others.HeadMessages),
		HeadBytes:         cmp.Or(l.HeadBytes, others.HeadBytes),
		BlockBytes:        cmp.Or(l.BlockBytes, others.BlockBytes),
		PartBytes:         cmp.Or(l.PartBytes, others.PartBytes),
		OpenBytes:         cmp.Or(l.OpenBytes, others.OpenBytes),
		Tails:             cmp.Or(l.Tails, others.Tails),
		QueuedCountsTails: l.QueuedCountsTails || others.QueuedCountsTails,
		AutoPolicy:        l.AutoPolicy || others.AutoPolicy,
		AutoRetainedBytes: cmp.Or(l.AutoRetainedBytes, others.AutoRetainedBytes),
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
		OpenBytes: l.OpenBytes, Tails: l.Tails, QueuedCountsTails: l.QueuedCountsTails, AutoPolicy: l.AutoPolicy,
		AutoRetainedBytes: l.AutoRetainedBytes,
	}}
}

func limitsFromProto(c *shoalpb.ShardLimits) Limits {
	return Limits{
		QueueMessages: c.QueueMessages, QueueBytes: c.QueueBytes, Subscriptions: c.Subscriptions,
		RetainedMessages: c.RetainedMessages, RetainedBytes: c.RetainedBytes,
		SubscriptionBytes: c.SubscriptionBytes, WillBytes: c.WillBytes, Sessions: c.Sessions, HeldBytes: c.HeldBytes, Queued: c.Queued,
		Presence: c.Presence, SeparateCopies: c.SeparateCopies,
		HeadMessages: c.HeadMessages, HeadBytes: c.HeadBytes, BlockBytes: c.BlockBytes, PartBytes: c.PartBytes,
		OpenBytes: c.OpenBytes, Tails: c.Tails, QueuedCountsTails: c.QueuedCountsTails, AutoPolicy: c.AutoPolicy,
		AutoRetainedBytes: c.AutoRetainedBytes,
	}
}

// Constants that apply uses and that are the same in every build, each with its reason. A
// build that changes one must do so only from a new format of entries on. The packages
// backlog, body, queue, outbox, quota, retainedsend and statefile have more of them.
const (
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
	// takes willOverhead besides its contents, and its Subject subjectOverhead and stringOverhead for each name.
	subscriptionBytes = 64
	filterOverhead    = 350
	levelBytes        = 220
	willOverhead      = 350
	subjectOverhead   = 300
	stringOverhead    = 16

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

	// A session counts as one more session for every longClient bytes of its Client Identifier.
	longClient = 256

	// An automatic Limits.RetainedBytes is this many times what the shard had beyond it. One client may have three quarters
	// of the limit, and so can still grow by half.
	retainedHeadroom = 2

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

	// sessionScan limits the sessions, or with their subscriptions the sum of both, that are
	// visited for one page of a list: about 1 ms.
	sessionScan = 4096

	// A page of a transfer may have sharedRoomFactor times its size in large messages that several queues share.
	sharedRoomFactor = 8

	// maxCommands limits the commands of one entry: the number of a connection has
	// positionBits for the command's place. Leaders make entries of up to 512 commands.
	positionBits = 20
	maxCommands  = 1<<positionBits - 1
)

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
	if c.AutoRetainedBytes > 0 { // the headroom never rises here, or each proposal would let the messages grow
		c = proto.CloneOf(c)
		c.RetainedBytes = max(c.AutoRetainedBytes, min(m.limits.RetainedBytes, retainedHeadroom*m.retained.Bytes()))
	}
	m.putLimits(c)
}

// keepRetainedHeadroom must follow retained messages that no limit has checked.
func (m *machine) keepRetainedHeadroom() {
	if needed := retainedHeadroom * m.retained.Bytes(); m.limits.AutoRetainedBytes > 0 && needed > m.limits.RetainedBytes {
		c := proto.CloneOf(m.proposedLimits)
		c.RetainedBytes = needed
		m.putLimits(c)
	}
}

func (m *machine) putLimits(c *shoalpb.ShardLimits) {
	before := m.limits
	m.proposedLimits = c
	m.setLimits(limitsFromProto(c).Or(m.cfg.limits))
	if m.limits.AutoPolicy && !before.AutoPolicy {
		m.queues.BeginAuto(m.handles)
	}
	if before.QueueMessages != m.limits.QueueMessages || before.QueueBytes != m.limits.QueueBytes || before.AutoPolicy != m.limits.AutoPolicy {
		m.updateAllHints() // rare: nodes of one build have the same limits
	}
}

func (m *machine) setLimits(l Limits) {
	m.limits = l
	m.sends.SetHeldBytes(l.HeldBytes)
	m.histories.SetPartBytes(l.PartBytes)
	m.retained.SetLimits(retained.Limits{Messages: l.RetainedMessages, Bytes: l.RetainedBytes})
	m.queues.SetShardLimits(backlog.ShardLimits{
		QueueMessages: l.QueueMessages, QueueBytes: l.QueueBytes, Subscriptions: l.Subscriptions, Queued: l.Queued,
		HeadMessages: l.HeadMessages, HeadBytes: l.HeadBytes, BlockBytes: l.BlockBytes, PartBytes: l.PartBytes,
		OpenBytes: l.OpenBytes, Tails: l.Tails, QueuedCountsTails: l.QueuedCountsTails,
	})
}
