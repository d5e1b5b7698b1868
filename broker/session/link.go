package session

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file has the types through which the two halves of a session work together: the
// connection (package broker), which speaks MQTT, and the replicated side (package cluster),
// which stores the session. Neither package imports the other.
//
// Rules for every done function and every method of Sink: They may be called from any
// goroutine, at any time after the call that passed them, even before that call returns. They
// must not block. They must not call back into the Link that called them while holding a lock
// that a caller of a Link method may hold. Each done is called exactly once. A done with a
// nil error means that the change is committed: a quorum has written it to disk (fsync).

// Errors of the replicated side that a connection must distinguish.
var (
	// ErrUnavailable: there is no quorum or no lease, or a shard was unavailable for too
	// long. CONNECT gets 0x88 (3.1.1: 0x03). A connection that was waiting is closed with
	// 0x88, and nothing that it waited for is acknowledged.
	ErrUnavailable = errors.New("the cluster is unavailable: it has no quorum, or is overloaded")
	// ErrNotOwner: another connection owns the session now (0x8E), or this node's process was
	// fenced. The connection closes.
	ErrNotOwner = errors.New("another connection owns the session")
	// ErrQuota: a limit of the session or its shard is reached (0x97).
	ErrQuota = errors.New("quota exceeded")
	// ErrNoSpace: there is no disk space to store the message, or the error is a FullQueue (0x97). No
	// subscriber has got it.
	ErrNoSpace = errors.New("no disk space to store the message")
	// ErrOverfull is an ErrQuota: a queue is full, and its shard has not taken the message. Other
	// subscribers may have got it.
	ErrOverfull = fmt.Errorf("%w: the queues of a shard have no room", ErrQuota)
	// ErrQueueFull: the queue of a matching session is full, and its policy is to report that
	// to the publisher (0x97). The other subscribers got the message.
	ErrQueueFull = errors.New("the queue of a subscriber is full")
	// ErrRetainFull: the limit for retained messages is reached, and there is none of this
	// topic to replace (0x97). Subscribers have got the message.
	ErrRetainFull = errors.New("no room for another retained message")
	// ErrOtherPayer: the session belongs to another user (0x85 to CONNECT).
	ErrOtherPayer = errors.New("the client identifier belongs to another user")
	// ErrIDInUse: a QoS 2 Packet Identifier is in use by another message (0x91).
	ErrIDInUse = errors.New("packet identifier in use")
	// ErrUndecided: it is unknown whether the session was opened or still will be. The
	// connection closes without CONNACK, because a CONNACK with an error would promise that
	// the session is not opened.
	ErrUndecided = errors.New("the session was not opened in time")
	// ErrBusy: the node accepts no more work at the moment (0x89 to CONNECT).
	ErrBusy = errors.New("the server is busy")
	// ErrKicked: an operator has ended the connection (0x98). Its session stays.
	ErrKicked = errors.New("an operator has ended the connection")
	// ErrClosed: the Link was closed, or the node is stopping.
	ErrClosed = errors.New("connection closed")
)

// FullQueue is an ErrNoSpace for one queue.
type FullQueue struct {
	// Client has the queue. Limit is a configuration key.
	Client, Limit string
	// Rejects: the queue has the policy reject, and is at the total of its tenant or stands for a history.
	Rejects bool
	// HoldsOthers: behind the message that waits are some for which there is room.
	HoldsOthers bool
}

func (e FullQueue) Error() string {
	return fmt.Sprintf("the queue of %.100q has no room (%s)", e.Client, e.Limit)
}

// Is makes it an ErrNoSpace.
func (FullQueue) Is(target error) bool { return target == ErrNoSpace }

// Holder is a publisher that can wait. If there is no room for one of its messages of QoS 1 or 2, that waits in the Link, and all
// later ones wait behind it. Close gives up those that still wait.
type Holder interface {
	// Waits reports whether a message waits for one of the errors of Held. Otherwise it is refused with that error.
	Waits(shortage error) bool
	// Held is called about once a second while messages wait, with ErrNoSpace, a FullQueue, ErrOverfull or ErrRetainFull. It is called
	// with nil when the waiting ends.
	Held(shortage error)
	// UnreadAcks returns how many acknowledgements of the client may be stuck behind its waiting messages.
	UnreadAcks() int
}

// IsPartial reports whether some subscribers have got the message, but one did not because its
// queue was full, or the message was not retained because the limit was reached.
func IsPartial(err error) bool { return errors.Is(err, ErrQueueFull) || errors.Is(err, ErrRetainFull) }

// OpenRequest requests the ownership of a Client Identifier's session.
type OpenRequest struct {
	Client     string
	CleanStart bool
	// ExpirySeconds is the Session Expiry Interval: 0 requests a transient session,
	// 0xFFFFFFFF one that never expires (3.1.1: Clean Session 0).
	ExpirySeconds uint32
	// Window is min(Receive Maximum, max in flight) of the connection, ≥ 1.
	Window uint16
	// ShareWindow is how many entries may be unfinished when the shard releases one of a Shared Subscription; 0 for any number.
	ShareWindow uint16
	// Loan is how many messages the queue may take beyond its limits, until the connection ends the loan.
	Loan uint16
	// RulesStamp tells whether what the session knows of the access rules still holds. It is nil if there are none.
	RulesStamp *shoalpb.RulesStamp
	// GuessesWindow: the client has named no Receive Maximum, so a larger window is not its wish.
	GuessesWindow bool
	Will          *shoalpb.Will
	// Queue limits the queued messages of the session; nil for the defaults.
	Queue *shoalpb.QueueLimits
	// Payer identifies the user to whom the session and the client's retained messages are
	// charged: each user has a share of the limits. PayerSessions is how many durable
	// sessions the user may have in the cluster; 0 means no separate limit.
	Payer         uint64
	PayerSessions int
	// OnlyTakeover refuses with ErrQuota unless the client replaces a connection.
	OnlyTakeover bool
	// HasUser says that Payer stands for a user, and not for the address of an anonymous client.
	HasUser bool
	// OnlyOwn refuses to open a session that belongs to another Payer: ErrOtherPayer.
	OnlyOwn bool
	// IsUser, if not nil, limits OnlyOwn to the sessions of users. It is asked about the Payer of a session that does not say
	// whether it has one, and may block.
	IsUser func(client string, payer uint64) bool
	// OwnsClient says that Client is reserved for this Payer. Then OnlyOwn refuses only if the session is durable.
	OwnsClient bool
	// Connector must be set to open the session of a connector: see IsConnector. Without it, the result
	// is ErrOtherPayer.
	Connector bool
	// User and Address are for the client's status, and empty unless that is to have details.
	User, Address string
	// Waits, if not nil, reports whether the client is still waiting for its CONNACK. The Link calls it
	// before another connection is ended in favour of this client.
	Waits func() bool
	// Holder is nil if all messages without room are refused.
	Holder Holder
}

// Opened is the shard's answer to an OpenRequest.
type Opened struct {
	// Present is the Session Present flag.
	Present bool
	// Durable says where the session is kept. A shard keeps a durable session: use
	// Link.Subscribe. The memory of the connection's node keeps a transient one: use
	// Cluster.AddRoutes.
	Durable bool
	// SentHi is the highest seq that earlier connections may have sent. When this connection
	// sends an entry for the first time, DUP is 1 exactly if seq <= SentHi.
	SentHi uint64
	// RestoredSeq is 0, unless the session was restored from a backup or an operator has given up a QoS 2 message. The
	// client may wait for a PUBREL of any Packet Identifier, and would take a new message for a repeat. So from this seq on,
	// the first PUBLISH of each QoS 2 message follows a PUBREL with its identifier.
	RestoredSeq uint64
	// Payer is the value to set in retained messages of this connection: that of the request, or its tenant.
	Payer uint64
	// BehindWill: the Will of an earlier connection of the client is still on its way. Call Link.Hold for
	// each message of QoS 0, until it returns false.
	BehindWill bool
	// BehindOwner: an earlier connection of the client has not ended in time, and messages wait for it.
	BehindOwner bool
}

// Link is a connection's way to the replicated side. Cluster.Open makes one for each connection, and only that connection
// uses it. Sink is the way back. link.Link in package cluster implements it.
//
// For example, a PUBLISH of QoS 1 becomes a call of Publish, whose done function sends PUBACK. In the other direction,
// Sink.Deliver brings an entry of a durable session's queue, and the client's PUBACK becomes a call of Ack.
//
// Only InspectQueue blocks. Messages and slices that are passed in belong to the Link from then on, unless a method
// says otherwise.
type Link interface {
	PublishLink
	QoS0Link
	SubscriptionLink
	QueueLink
	// JudgeWill records whether the client's login service now denies its Will. There is no confirmation.
	JudgeWill(denied bool)
	// Close ends the connection's ownership of the session, after everything that was passed
	// to the Link before. That work is still completed, because packets that a client has
	// sent outlive its connection. Close may be called again. After it has returned no done
	// is called, except those already running.
	Close(r CloseRequest)
}

// PublishLink takes the messages that a client publishes with QoS 1 or 2, and says when they may be acknowledged.
type PublishLink interface {
	// Publish routes a message of QoS 1, or of QoS 2 from a transient publisher. It calls
	// done when every shard concerned has committed the message and every node with transient
	// subscribers has accepted it (PUBACK, PUBREC). Messages of one Link are routed in the
	// order of the calls. With the RETAIN flag done also waits until the message is retained.
	Publish(m *shoalpb.Message, done func(error))
	// Pass is a faster Publish for a message that concerns only transient subscribers of this node and of one
	// other node, as most do. It declines any other message: call Publish then. m is valid only during the call. If later
	// is nil, Pass takes the message only if it can finish before it returns.
	Pass(m *shoalpb.Message, later Publisher, token Token) Passed
	// Received records a QoS 2 message of a durable publisher. After done(nil) send PUBREC
	// with success, also for a repeat; after ErrIDInUse send PUBREC 0x91.
	Received(id uint16, dup bool, m *shoalpb.Message, done func(error))
	// Released ends the exchange that Received began. After done(known, nil) send PUBCOMP,
	// with Reason Code 0x92 if known is false.
	Released(id uint16, done func(known bool, err error))
}

// QoS0Link keeps a client's QoS 0 messages in order with its other messages. Most of them bypass the Link, through
// Cluster.PublishQoS0, which is faster. But if a client publishes "run" with QoS 1 and then "stop" with QoS 0, "stop"
// must not overtake "run", and has to go through Follow.
type QoS0Link interface {
	// IsPublishing reports whether earlier messages are still under way, so that a QoS 0 message has to go through Follow.
	IsPublishing() bool
	// Follow publishes a QoS 0 message behind the earlier messages of the Link. Every retained one must go this way,
	// on which it is lost less easily. Follow calls routed when m waits for no earlier message any more, and done when it no
	// longer holds m. congested is as for Cluster.PublishQoS0.
	Follow(m *shoalpb.Message, routed func(), done func(error)) (congested bool)
	// Bypassed says that messages have gone through Cluster.PublishQoS0 since the last one that the Link got. Call it
	// before the next one, so that this does not overtake them.
	Bypassed()
	// Retain stores a QoS 0 message with the RETAIN flag as its topic's retained message, after
	// everything that was published before. It does not deliver the message to subscribers:
	// call Follow for that, afterwards. In this order, a new subscription that Follow
	// does not match yet finds the retained message. done is called
	// when the message or a later one of this Link is stored, or when the message is
	// lost and counted. If several messages wait for one topic, only the last is kept.
	Retain(m *shoalpb.Message, done func())
	// Hold keeps a QoS 0 message back while the Will of an earlier connection of the client is on its way:
	// see Opened.BehindWill. So subscribers do not get "offline" after "online". m is valid only during the
	// call. Hold returns false if the message need not wait, and by then it has sent all messages that it held
	// back. Then publish the message as usual.
	Hold(m *shoalpb.Message) bool
}

// SubscriptionLink changes the subscriptions of a durable session. A transient session uses Cluster.AddRoutes instead.
type SubscriptionLink interface {
	// Subscribe adds or replaces subscriptions. done is called when they
	// are committed and visible on every node (SUBACK). existed says for each filter whether
	// the session had subscribed to it before.
	Subscribe(subs []*shoalpb.Subscription, done func(existed []bool, err error))
	// Unsubscribe removes subscriptions. done is as for Subscribe (UNSUBACK).
	Unsubscribe(filters []string, done func(existed []bool, err error))
}

// QueueLink reads the queue of a durable session, which is in the session's shard. Each entry has a number, seq. The
// shard delivers entries to the Sink, and keeps each one until the connection finishes it with Ack or one of the five
// methods below that. Calls without a done function have no confirmation: if one is lost, the entry comes again.
type QueueLink interface {
	// Fetch starts deliveries to the Sink, beginning with the first unfinished entry. It is
	// called once, when CONNACK is being sent.
	Fetch()
	// Sent says that the client was sent the entry seq, which had Delivery.Report set, and all entries
	// before it, or that they are finished. The shard waits for that before it delivers many more bytes.
	Sent(seq uint64)
	// Release records that PUBREC has arrived for seq. After done(nil) PUBREL may be sent.
	Release(seq uint64, done func(error))

	// Ack finishes an entry that the client has acknowledged with PUBACK or PUBCOMP.
	Ack(seq uint64)
	// Refused finishes an entry that the client has answered with an error. The shard counts it as lost, like
	// those of the next three methods.
	Refused(seq uint64)
	// Expired finishes an entry whose Message Expiry Interval has passed before it was sent on this connection.
	Expired(seq uint64)
	// Denied finishes an entry that the access rules forbid the client to receive.
	Denied(seq uint64)
	// TooLarge finishes an entry that exceeds the client's Maximum Packet Size.
	TooLarge(seq uint64)
	// PassOn gives a delivery of a Shared Subscription to another member, because this client
	// does not take it. If the delivery is an entry of the queue, PassOn finishes it.
	// If the access rules have denied it, hasGainedRight asks them again. Otherwise it is nil.
	PassOn(d *Delivery, hasGainedRight func() bool)

	// SetWindow, SetShareWindow and SetLoan change the values of OpenRequest that have these names. The connection
	// adapts them to the pace of its client.
	SetWindow(window uint16)
	SetShareWindow(window uint16)
	SetLoan(messages uint16)

	// AskAbsent asks whether the entry seq may still come, because a message that must follow it waits in the connection.
	// It calls absent if the shard has no more entries to deliver. The answer may be lost.
	AskAbsent(seq uint64, absent func(seq uint64))
	// InspectQueue reads the session's subscriptions from its shard, and blocks. Unless topicsAfter is nil, it also reads
	// a page of the topics behind that entry. When the access rules deny an entry, the connection looks there for something
	// that the client may still receive. If there is nothing, the rules are probably wrong, and the queue waits.
	InspectQueue(ctx context.Context, topicsAfter *uint64) (QueueFacts, error)
}

// Passed is the result of Link.Pass.
type Passed uint8

const (
	// PassedNot: nothing was done. Call Publish.
	PassedNot Passed = iota
	// PassedOn: all subscribers have got the message, or their nodes have it.
	PassedOn
	// PassedLater: the Link will answer by calling later.Answered with the token given to Pass.
	PassedLater
)

// Publisher gets the answers to messages that were given to Link.Pass. The rules for done
// functions apply to Answered too.
type Publisher interface {
	// Answered is the done function of all messages with these tokens. The slice is valid only
	// during the call.
	Answered(tokens []Token, err error)
}

// CloseRequest says how a connection ended.
type CloseRequest struct {
	// ExpirySeconds is the Session Expiry Interval of DISCONNECT, nil if it does not change.
	ExpirySeconds *uint32
	// DiscardWill: the client has sent DISCONNECT with Reason Code 0x00 ([MQTT-3.1.2-10]).
	DiscardWill bool
	// SentHi is the highest Seq of a durable session that this connection has sent, nil if it does not
	// know. Unsent messages of Shared Subscriptions may go to other members.
	SentHi *uint64
	// Reason is for the client's status, and empty unless that is to have details.
	Reason string
}

// Sink is a connection as its Link sees it. It gets the entries of a durable session's queue, and learns when it has to close.
type Sink interface {
	// Deliver delivers entries of a durable session's queue, in ascending order of Seq. After
	// a change of the shard's leader entries may come again: the Sink ignores a Seq that it
	// has. Entries with Seq 0 are QoS 0. The shard bounds the unfinished entries that the Sink
	// holds by about twice the window. Of large messages it gets fewer: see Delivery.Report.
	// A call without entries answers a Fetch that has found none.
	Deliver(entries []Delivery)
	// Superseded says that another connection owns the session now: send DISCONNECT 0x8E and
	// close. The connection then calls Link.Close.
	Superseded()
	// Lost says that the node was cut off from the cluster for too long, or was declared dead: close the
	// connection (0x88) without waiting for anything. With ErrKicked an operator has ended
	// the connection (0x98), and packets that the client has sent still take effect.
	Lost(err error)
	// Describe tells operators about the client. The connection owns these facts, and the Link has no
	// copy of them. Only subscriptions whose Topic Filter has the prefix filters are returned. The
	// result is empty before CONNACK.
	Describe(filters string) Client
	// WasPrompted reports whether the client was sent a message since the last call. Its next publish may then be a
	// response that somebody waits for, so the Link does not delay it to fill a batch.
	WasPrompted() bool
}

// Client has the facts about a client that only its connection knows.
type Client struct {
	// User is the authenticated user, "" for an anonymous client. Address is where the client
	// connects from, Listener the name of the listener.
	User, Address, Listener string
	// Protocol is the version in CONNECT: 3, 4 or 5. It is 0 before CONNACK.
	Protocol uint8
	// Subscriptions are those of a transient session, in no order. A shard has those of a
	// durable one. Examined is how many the session has, whatever their filters.
	Subscriptions []*shoalpb.Subscription
	Examined      int
}

// Waiting tells operators which messages of one topic a client has not finished.
type Waiting struct {
	// Messages is their number, Expired the number of those whose Message Expiry Interval has
	// passed: they will not be delivered. Ahead is how many other messages of the queue come
	// before the first.
	Messages, Expired, Ahead int
	// Oldest is the age of the first.
	Oldest time.Duration
	// Examined is how many messages of the queue were compared with the topic. More may follow
	// if Partly is set.
	Examined int
	Partly   bool
}

// Add counts one message of the queue, after all that come before it. topic is what the
// operator asks for. m is nil if the message is not known any more.
func (w *Waiting) Add(topic string, m *shoalpb.Message, age time.Duration) {
	w.Examined++
	if m == nil || m.Topic != topic {
		return
	}
	if w.Messages == 0 {
		w.Ahead, w.Oldest = w.Examined-1, age
	}
	w.Messages++
	if m.ExpiryMs != nil && age >= time.Duration(min(*m.ExpiryMs, 1<<40))*time.Millisecond {
		w.Expired++
	}
}

// AddSent is Add for a message that may have been sent. It is sent again however old it is ([MQTT-4.4.0-1]).
func (w *Waiting) AddSent(topic string, m *shoalpb.Message, age time.Duration) {
	expired := w.Expired
	w.Add(topic, m, age)
	w.Expired = expired
}

// Delivery is one entry of a durable session's queue.
type Delivery struct {
	// Seq numbers the entries of a session; 0 for QoS 0. The Packet Identifier is
	// PacketID(Seq).
	Seq uint64
	// QoS is the lower of the QoS of the message and that of the subscription.
	QoS uint8
	// Released: PUBREC has arrived, so PUBREL must be sent, not PUBLISH.
	Released bool
	// Retain is the RETAIN flag to send.
	Retain bool
	// Report: call Link.Sent as soon as this entry of a durable session was sent. Later ones may wait for
	// that in the shard, because the messages that wait here are limited in bytes.
	Report bool
	// Refused: other members of the Shared Subscription may not receive the message. Only for transient sessions.
	Refused bool
	// FromShard: a shard has stored the message for another member of the Shared Subscription. Only for transient sessions.
	FromShard bool
	// Value: the message is the retained message for a new subscription, or takes its place. Outbound.DropOldest
	// leaves it in the queue. Only for transient sessions.
	Value bool
	// Denied: the access rules forbade the topic when the client subscribed. If they still do, the message is no loss.
	// Only for durable sessions.
	Denied bool
	// Ordered: with QoS 0, it must not overtake the entry After. Only for durable sessions.
	Ordered bool
	// CommitTime is that of a durable session's shard. It is set in the last entry of a batch.
	CommitTime CommitTime
	// Identifiers are the Subscription Identifiers of the subscriptions that this copy is for; may be
	// empty.
	Identifiers []uint32
	// Age is how long the message has waited in the shard. It is deducted from the Message
	// Expiry Interval ([MQTT-3.3.2-6]).
	Age time.Duration
	// Share is not empty if the delivery came through a Shared Subscription. For a transient
	// session it is the subscription's name: messages that a member has not finished go to
	// another one (Cluster.Redispatch). For a durable session only Link.PassOn understands
	// it.
	Share string
	// After is, for QoS 0, the Seq of an earlier entry that should be sent first, or 0.
	After uint64
	// AtMs is when the shard got the message, on its clock, or 0. Only for durable sessions.
	AtMs uint64
	// Backlog is set in the last entry of a batch for a durable session if many more entries wait in its shard.
	Backlog *shoalpb.Backlog
	// Message is shared and read only.
	Message *shoalpb.Message
}

// CommitTime is how long a shard has lately taken to answer a node's commands. It is coarse, so that it adds nothing to the
// size of a Delivery, and is 0 for usual commits.
type CommitTime uint8

const commitTimeUnit = 50 * time.Millisecond

// CommitTimeOf rounds d down, to at most about 13 s.
func CommitTimeOf(d time.Duration) CommitTime {
	return CommitTime(min(max(d/commitTimeUnit, 0), math.MaxUint8))
}

// Duration reverses CommitTimeOf.
func (c CommitTime) Duration() time.Duration { return time.Duration(c) * commitTimeUnit }

// RetainedCursor is the position of a retained send.
type RetainedCursor struct {
	// After is the last topic that was read. Group is only for durable sessions: see
	// shard.PageRequest.
	Group uint32
	After string
	// Settle: before the page is read, wait for the retained publishes that are on their way.
	// The first page always waits for them.
	Settle bool
	// Done: there are no more messages.
	Done bool
}

// RetainedPage is a page of retained messages, and the position of the next one.
type RetainedPage struct {
	Messages []*shoalpb.Message
	Next     RetainedCursor
}

// PacketID returns the Packet Identifier with which the queue entry seq (≥ 1) is sent. It is
// the same on every node that resends the entry.
func PacketID(seq uint64) uint16 { return uint16((seq-1)%65535) + 1 }
