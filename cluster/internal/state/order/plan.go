package order

import (
	"slices"

	"github.com/shoalmq/shoal/cluster/directory"
)

// Message is what the order depends on.
type Message struct {
	Topic  string
	Kind   Kind
	Retain bool
	// PassesOwners: it is in a Line, and need not wait for former owners of the session. See Line.MayPassOwners.
	PassesOwners bool
	// ID is the Packet Identifier of a DurableQoS2.
	ID uint16
}

// Kind says how a message was published.
type Kind uint8

const (
	// Acked has QoS 1, or QoS 2 and a transient session.
	Acked Kind = iota
	// DurableQoS2 has QoS 2 and a durable session. The publisher's own shard records it first.
	DurableQoS2
	// QoS0 has QoS 0, and is retained or comes while other messages are under way. Other messages of QoS 0 are
	// direct: see Facts.Direct.
	QoS0
	// BehindWill has QoS 0, and waits in a Line for the Will of a former owner. It gets no Plan.
	BehindWill
	// RegisterOnly is the copy of a retained QoS 0 message for its register. It gets no Plan.
	RegisterOnly
)

// Path is how a message reaches one target. Each path keeps the order of its own messages. Log and Follow share one
// stream, and so do Forward and ForwardOnce.
type Path uint8

const (
	// Log is a command in the shard's log.
	Log Path = iota
	// Follow is Log for a QoS 0 message without RETAIN that must stay behind earlier commands.
	Follow
	// Outbox leads through the log and then the outbox of the publisher's shard, to a shard or a node.
	Outbox
	// FeedLater is Feed, but only when the publisher's shard has recorded the message.
	FeedLater
	// Feed leads to the shard's leader without a log entry. A fault may lose the message.
	Feed
	// Forward is the stream to another node, which repeats the message until that node answers.
	Forward
	// ForwardOnce is the same stream without repeats.
	ForwardOnce
	// Local is a call of this node's broker.
	Local
)

// Wait names earlier messages that a message could overtake.
type Wait struct {
	Reason Reason
	// Target is the group of a shard. For AwaitForward it is an index of Targets.Nodes, and for AwaitOutbox it is 0.
	Target uint16
}

// Reason says where the earlier messages are, and so how the holder learns that a Wait is over.
type Reason uint8

// These waits end with an answer that is due anyway. So they are never over while a Plan lists them.
const (
	// AwaitLog: a message of the topic is on Log or Follow to the shard.
	AwaitLog Reason = iota
	// AwaitFollowers: only messages on Follow are still under way to the shard.
	AwaitFollowers
	// AwaitFeedLater: a message on FeedLater has yet to enter the shard's feed.
	AwaitFeedLater
	// AwaitOutbox: a message of the topic may be in the outbox. The holder sends Tracker.Questions to get the answer sooner.
	AwaitOutbox
)

// For these waits the holder asks a stream, which all connections of the node share. They may be over at once.
const (
	// AwaitFeedTopic: the shard's feed may have a message of QoS 1 or 2 with this publisher and topic. Only the feed
	// knows that, because it may be from an earlier connection.
	AwaitFeedTopic Reason = AwaitOutbox + 1 + iota
	// AwaitFeed: the shard's leader must have passed on all that its feed had up to Tracker.Position.
	AwaitFeed
	// AwaitForward: the node must have all that its stream had up to Tracker.Position.
	AwaitForward
)

// Facts are what the holder knows when it asks for a Plan.
type Facts struct {
	// Node is the name of this node.
	Node string
	// Direct rises after the connection has sent QoS 0 messages without a Plan. They have taken Feed, ForwardOnce and
	// Local, to targets that nobody has noted.
	Direct uint32
	// Shortcuts rises after a Shortcut to another node.
	Shortcuts uint32
	Disks     Disks
}

// Disks says which shards have no disk space.
type Disks interface{ IsFull(group uint32) bool }

// Plan says how one message reaches its targets.
type Plan struct {
	// Waits must all be over before the message takes any path. The holder checks them in order.
	Waits []Wait
	// Shards and Nodes have a path for each element of the lists in directory.Targets.
	Shards, Nodes []Path

	topic      uint64 // hashed
	id         uint16
	kind       Kind
	isReliable bool // it is retained, so it takes the paths of QoS 1
}

// Buffer is memory for a Plan, so that one with the usual number of targets needs no heap.
type Buffer struct {
	waits  [48]Wait
	groups [32]uint32
	shards [32]Path
	nodes  [16]Path
}

// Takes reports whether a shard is among t, and the message takes this path to it.
func (p *Plan) Takes(t *directory.Targets, group uint32, path Path) bool {
	i := slices.IndexFunc(t.Shards, func(s directory.ShardTarget) bool { return s.Group == group })
	return i >= 0 && p.Shards[i] == path
}

// Ticket stands for a message on its path to one shard: see Tracker.Arrived.
type Ticket struct {
	topic uint64
	group uint32
	path  Path
}

// Ticket returns the ticket for the shard with index i in t.
func (p *Plan) Ticket(t *directory.Targets, i int) Ticket {
	return Ticket{p.topic, t.Shards[i].Group, p.Shards[i]}
}

// Shortcut reports whether an Acked message without RETAIN can do without a Plan: its only targets are this node, and at most
// one other that takes Forward. remote is the index of that one in t.Nodes, or -1. The holder must also know that its Line is
// empty, and that neither the outbox nor Registers has a message of the topic.
func Shortcut(t *directory.Targets, self string) (local bool, remote int, ok bool) {
	remote = -1
	for i := range t.Nodes {
		switch {
		case t.Nodes[i].Node == self:
			local = true
		case remote >= 0 || t.Nodes[i].QoS == 0:
			return false, -1, false
		default:
			remote = i
		}
	}
	return local, remote, len(t.Shards)+len(t.Shares) == 0
}
