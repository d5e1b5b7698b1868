// Package feature says what nodes may do in each log format. A cluster has a feature once all its nodes understand it.
//
// No other code compares formats, except the state machines: their rules say what an entry of a format does.
package feature

import (
	"github.com/shoalmq/shoal/cluster/logformat"
)

// Set has the features of one format. Format 1 has none of them.
type Set struct {
	// Sessions.

	Takeovers       bool // an Open asks the former owner first, and names its user
	CloseSaysSent   bool // a Close says which entries were sent
	FencesSaySent   bool // a fence says how far the outboxes for its process were sent
	Graces          bool // a fenced process may come back to its clients
	EndsOffline     bool // operators may end a session on the condition that its client is offline
	JudgesWills     bool // a connection may tell its shard what the login service says about its Will
	OwnersTakeOver  bool // the owner of a Client Identifier takes it from another user's transient session
	ChecksUserAgain bool // all settings of a user hold after the login too

	// Messages.

	QueuesQoS0       bool // QoS 0 messages go through the queue to keep their order with a replay
	ReplaysAllShards bool // a replay reads all shards in one order
	CachedPages      bool // a page of a replay may refer to bodies that its shard has cached
	AwaitsRoutes     bool // a new subscription matches nothing until its route is visible
	BatchedReleases  bool // one command records several PUBRECs
	OrderAcrossQoS   bool // a connection's messages keep their order when their QoS differs
	ReliableRetained bool // retained messages take the way of QoS 1
	OptionalBatches  bool // a leader may skip those that reach nobody
	CountsDiscards   bool // shards count the messages that are denied or too large
	CountsRefusals   bool // and those that clients answer with an error
	FeedHeartbeats   bool // a feed is never silent for long
	RelaysForwarding bool // the network relays cut links, so forwarding need not
	EverythingFilter bool // nodes match topic.Everything
	QuestionNames    bool // questions between nodes have their present names

	// Shared Subscriptions.

	PassesOnRefused bool // a member passes on the messages that it may not receive
	PicksHaveQoS    bool // a pick for a process says the highest QoS of its members
	KeyedPicks      bool // a pick may be keyed, loose or near a node
	MembersBehind   bool // routes count the members that are behind
	SafeMoves       bool // stored messages move only to members with QoS 1 or 2 that have room

	// Limits.

	ReplicatedLimits    bool // leaders propose the limits of their shards
	RefusesWithoutSpace bool // without disk space, new subscriptions and QoS 2 messages are refused
	SharedBudget        bool // shards lend each other their parts of the limit for all queues
	BlockPolicy         bool // a queue may block its publishers
	Tails               bool // long queues continue in files, within a disk budget
	ReportsAbsent       bool // a leader tells a node that an entry for which it waits has left the queue
	Loans               bool // a queue may exceed its own limits while the window of its client grows
	OperatorLimits      bool // an operator may set the limits of an offline session
	SparesDenied        bool // denied messages count for no limit while the rules stay the same
	PurgesExpired       bool // expired messages make room, also those of QoS 1 that were sent
	Shortages           bool // queues have the policy auto, and leaders stop the publishers of those that have no room
	Quotas              bool // leaders propose quotas and evictions in place of that budget
	OwnerQuotas         bool // those limit the users whose queues never evict
	Cuts                bool // operators may look into a queue, and remove its old messages
	GiveUps             bool // and give up its oldest one

	// Connectors and histories.

	Connectors        bool // shards keep the sessions of connectors
	DefinedConnectors bool // the directory keeps their definitions
	ConnectorSources  bool // they may exclude topics, and read histories, Sparkplug and the publisher's user
	SetAsideLimits    bool // shards limit set-aside messages
	EncryptedSecrets  bool // the secrets of connectors may be encrypted
	BridgesContinue   bool // a restored bridge may continue its session at the other broker
	ReadsFormerSource bool // a connector first reads what its former history and filters have selected
	StartsAtOffset    bool // a connector may begin at an offset of its history
	Histories         bool // shards keep histories
	HistoryKeys       bool // a history may name the device and the time in its messages
	TopicKeys         bool // also for a Topic Filter, and a device by several members

	// The cluster.

	LeaseDurations     bool // each process records the duration of its lease
	Backups            bool // backups may be taken and loaded
	Bans               bool // the directory keeps bans
	AddedShards        bool // shards may be added, and slots move
	ReplicaCounts      bool // operators may change the number of replicas
	Readmission        bool // a removed node may be readmitted, and a program may retire one
	Users              bool // the directory keeps users and rules
	Roles              bool // users have roles for the HTTP API
	PinnedCertificates bool // a user may have only one certificate, or none
	WallTimes          bool // entries have their leader's wall time, and anchors the readings of all voters
	FeedsAnswerAtOnce  bool // a leader answers the first request of a feed at once
	SynchronisedClocks bool // those say whether a wall clock is synchronised
	SegmentLogs        bool // a raft log may be converted to segments
	NewestDiskFormat   bool // no node can go back to a release that needs an older data directory
	OutboxLineages     bool // an outbox tells its target from which history its entries come
	SendsWhileFlushing bool // a leader sends entries while it flushes them
}

var sets = func() (all [logformat.LastFormat + 1]Set) {
	for format := range all {
		all[format] = derive(format)
	}
	return all
}()

// Of returns the features of a format, or of a cluster version. They are read only.
func Of(format uint32) *Set { return &sets[logformat.FormatOf(format)] }

func derive(format int) Set {
	taken, flow := format >= logformat.FormatTaken, format >= logformat.FormatFlow
	losses, room := format >= logformat.FormatLosses, format >= logformat.FormatRoom
	lastWord := format >= logformat.FormatLastWord
	return Set{
		Takeovers:           taken,
		CloseSaysSent:       taken,
		FencesSaySent:       taken,
		QueuesQoS0:          taken,
		ReplaysAllShards:    taken,
		FeedHeartbeats:      taken,
		PassesOnRefused:     taken,
		PicksHaveQoS:        taken,
		ReplicatedLimits:    taken,
		RefusesWithoutSpace: taken,
		LeaseDurations:      taken,
		Backups:             taken,
		Bans:                taken,
		AddedShards:         taken,
		SegmentLogs:         taken,

		BatchedReleases:  flow,
		RelaysForwarding: flow,
		EverythingFilter: flow,
		QuestionNames:    flow,
		KeyedPicks:       flow,
		MembersBehind:    flow,
		SharedBudget:     flow,
		BlockPolicy:      flow,
		Connectors:       flow,
		ReplicaCounts:    flow,
		Users:            flow,
		WallTimes:        flow,

		ChecksUserAgain:   losses,
		OrderAcrossQoS:    losses,
		CountsDiscards:    losses,
		Tails:             losses,
		Cuts:              losses,
		DefinedConnectors: losses,
		ConnectorSources:  losses,
		SetAsideLimits:    losses,
		Histories:         losses,
		NewestDiskFormat:  losses,

		Graces:             room,
		EndsOffline:        room,
		CountsRefusals:     room,
		SafeMoves:          room,
		Quotas:             room,
		GiveUps:            room,
		EncryptedSecrets:   room,
		BridgesContinue:    room,
		Roles:              room,
		SendsWhileFlushing: room,

		ReliableRetained:  lastWord,
		AwaitsRoutes:      lastWord,
		ReadsFormerSource: lastWord,
		OwnerQuotas:       lastWord,

		SynchronisedClocks: lastWord,
		FeedsAnswerAtOnce:  lastWord,
		PinnedCertificates: lastWord,
		OwnersTakeOver:     lastWord,

		HistoryKeys:     format >= logformat.FormatLightQueues,
		StartsAtOffset:  format >= logformat.FormatLightQueues,
		OptionalBatches: format >= logformat.FormatLightQueues,
		OutboxLineages:  format >= logformat.FormatLightQueues,
		Readmission:     format >= logformat.FormatLightQueues,
		CachedPages:     format >= logformat.FormatLightQueues,

		ReportsAbsent:  format >= logformat.FormatLoans,
		Loans:          format >= logformat.FormatLoans,
		TopicKeys:      format >= logformat.FormatLoans,
		OperatorLimits: format >= logformat.FormatLoans,
		SparesDenied:   format >= logformat.FormatLoans,
		PurgesExpired:  format >= logformat.FormatLoans,

		Shortages:   format >= logformat.FormatShortages,
		JudgesWills: format >= logformat.FormatShortages,
	}
}
