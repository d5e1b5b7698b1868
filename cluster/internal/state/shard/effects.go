package shard

import (
	shoalpb "github.com/shoalmq/shoal/proto"
)

// Effects are the notifications that applied entries cause; the leader sends them to nodes.
// They may get lost: a node that misses one asks later. The messages and targets are shared
// and read only. Apply adds to Effects; the owner resets it.
type Effects struct {
	// Ready has the attached sessions with new deliverable entries, each once.
	Ready []ReadyRef
	// Volatile are QoS 0 deliveries of messages that were published with a higher QoS.
	Volatile []Volatile
	// Waited: some of them have waited for retained messages. Later ones that bypass the log must not overtake them.
	Waited bool
	// VolatileLost are QoS 0 deliveries that were lost because the message was evicted from memory.
	// Before format 13 this happens when a message of a Shared Subscription is redispatched to a member
	// with QoS 0. Why is empty.
	VolatileLost []Lost
	// Detached are QoS 0 deliveries whose connection has ended meanwhile. Why is empty.
	Detached []Lost
	// Completed are QoS 2 exchanges for which PUBCOMP may be sent.
	Completed []Completed
	// Recorded are QoS 2 exchanges of retained messages for which PUBREC may be sent,
	// because all targets have answered.
	Recorded []Completed
	// RetainedSent are connections whose session has no retained send under way any more: the last one
	// has ended, or waits until the client acknowledges messages.
	RetainedSent []Superseded
	// Superseded are connections that lost their session to another connection.
	Superseded []Superseded
	// OwnersChanged are clients whose last former owner has gone.
	OwnersChanged []string
	// Ended are durable sessions that ended with subscriptions or messages.
	Ended []Ended
	// LeftShares are the Shared Subscriptions from which members have unsubscribed, from format 15 on.
	LeftShares []string
	// Lost are messages that were lost because a queue was full.
	Lost []Lost
	// Cut counts what operators have deleted from queues. It names no message.
	Cut []Lost
	// Fenced are the connections that have ended with the process of their node.
	Fenced []Fenced
	// Stored are the messages that were added to queues, if the owner has set TellStored. Why is empty.
	Stored     []Lost
	TellStored bool
	// OutboxGrew has the targets with new outbox entries, each once.
	OutboxGrew []*shoalpb.Target
	// DueGrew: there may be new messages to dispatch, see Machine.Due.
	DueGrew bool
	// StatusChanged: there may be new changes to announce, see Machine.Statuses.
	StatusChanged bool
	// PageWanted: there may be new pages to retained send, see Machine.NextPages.
	PageWanted bool
	// DeadlineMoved: NextDeadline may be earlier than before.
	DeadlineMoved bool
	// Stranded: the backlog of a member that is away or overloaded has grown, see
	// Machine.MemberBacklogs.
	Stranded bool
	// StopsMoved: Machine.Stops may return others than before.
	StopsMoved bool
	// BudgetLow: the queues use more than three quarters of the shard's budget.
	BudgetLow bool
	// DiskBudgetLow: queues or histories take more of the disks, so the leader should look at their room.
	DiskBudgetLow bool
	// Loaded: a restore has ended, so the leader must renew the receive rules of its sessions.
	Loaded bool
	// RefillWanted: Machine.Refills has tails to visit.
	RefillWanted bool
	// HistoryGrew: a history has new records.
	HistoryGrew bool
	// Reading has the clients whose Machine.Readers may be new or have room.
	Reading []string
}

// ReadyRef is a session with new deliverable entries: see Machine.Entries.
type ReadyRef struct {
	Client  string
	Conn    uint64
	Node    string
	Boot    uint64
	session *session
}

// Volatile is one delivery of QoS 0 to an attached durable session.
type Volatile struct {
	Client string
	Conn   uint64
	Node   string
	Boot   uint64
	// Identifiers are the Subscription Identifiers; shared, read only.
	Identifiers []uint32
	// After is the queue entry that the client should get first, or 0.
	After uint64
	// Values is how many retained messages the connection has been sent with QoS 0, from format 17 on. With IsValue this
	// is the last of them. With FollowsValue one of them may have this topic.
	Values                uint64
	IsValue, FollowsValue bool
	// Ordered: the message must not overtake the entry After, however long that takes.
	Ordered bool
	// AtMs is the shard's time when it applied the message, or 0.
	AtMs uint64
	// Retain is the RETAIN flag to send.
	Retain bool
	// Joins: the message must take its place among retained messages, so it has to be proposed as a Live. Only
	// MatchVolatile sets it.
	Joins bool
	// Extra: an earlier delivery has another copy of the message for the same session. One Live brings
	// all of them.
	Extra bool
	// Kept: the connection's process is fenced and may come back, so the message is lost.
	Kept bool
	// Connector: the session is that of a connector or a history, which stores such messages. Propose it as a Live. Only
	// MatchVolatile sets it, and then only Client and Message.
	Connector bool
	// Share is the text of the pick by which the member was chosen, empty for none: see
	// PickOf.
	Share   string
	Message *shoalpb.Message
}

// Completed is a QoS 2 exchange whose targets have all answered.
type Completed struct {
	Node   string
	Boot   uint64
	Client string
	Conn   uint64
	// ID is the Packet Identifier.
	ID uint32
	// Refused: the register had no room for the message.
	Refused bool
}

// Superseded is a connection that lost its session.
type Superseded struct {
	Node   string
	Boot   uint64
	Client string
	Conn   uint64
}

// Fenced names a client, and the dead node to which it was connected.
type Fenced struct{ Client, Node string }

// Ended is a durable session that has ended. Why says in words what ended it.
type Ended struct{ Client, Why string }

// The reasons in Ended.
const (
	endedByExpiry   = "the client was away for longer than its Session Expiry Interval"
	endedByStart    = "the client connected with Clean Start"
	endedByClient   = "the client disconnected with a Session Expiry Interval of 0"
	endedByOperator = "an operator deleted it"
)

// Lost is a message that a session's queue had no room for. Message is nil if it was evicted from
// memory. Why says in words which message was dropped, and whether its publisher was told.
type Lost struct {
	Client, Why string
	Message     *shoalpb.Message
	// Limit is the limit that was reached; only in Effects.Lost.
	Limit shoalpb.Limit
	// More counts further messages that were lost together with this one.
	More int
}

// The reasons in Lost.
const (
	lostOldest   = "the queue was full, so the oldest message was dropped"
	lostNew      = "the queue was full, so the new message was dropped"
	lostRejected = "the queue was full, so the new message was dropped, and its publisher was told"
)

// Reset empties e for reuse.
func (e *Effects) Reset() {
	e.Ready = truncate(e.Ready)
	e.Volatile, e.Waited = truncate(e.Volatile), false
	e.VolatileLost, e.Detached = truncate(e.VolatileLost), truncate(e.Detached)
	e.Completed, e.Cut, e.Fenced = truncate(e.Completed), truncate(e.Cut), truncate(e.Fenced)
	e.Recorded = truncate(e.Recorded)
	e.Superseded = truncate(e.Superseded)
	e.RetainedSent = truncate(e.RetainedSent)
	e.OwnersChanged = truncate(e.OwnersChanged)
	e.Ended, e.LeftShares = truncate(e.Ended), truncate(e.LeftShares)
	e.Lost, e.Stored, e.TellStored = truncate(e.Lost), truncate(e.Stored), false
	e.OutboxGrew = truncate(e.OutboxGrew)
	e.DueGrew, e.StatusChanged, e.DeadlineMoved, e.PageWanted, e.Stranded = false, false, false, false, false
	e.StopsMoved, e.BudgetLow, e.DiskBudgetLow, e.RefillWanted = false, false, false, false
	e.HistoryGrew, e.Loaded, e.Reading = false, false, truncate(e.Reading)
}

// truncate empties s. It keeps the array but drops all references in it.
func truncate[T any](s []T) []T {
	clear(s)
	return s[:0]
}
