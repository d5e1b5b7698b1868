package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/statefile"
)

// Queue is the queue of one session, and a part of its row. Its methods only read.
type Queue struct {
	head   queue.Queue
	more   *more  // nil if it would be empty
	payer  uint32 // ID in the quota.Book
	window uint16
	// shareWindow bounds the sent entries when the next one is of a Shared Subscription; 0 does not.
	shareWindow uint8
	// touched is not replicated: see Store.Touched.
	touched touched
}

// more has what few queues need.
type more struct {
	limits *Limits // never nil
	tail   *tail   // nil if all messages are in the head
	denial *denial // nil if no access rules are known to apply to the client
	// laterLimits is nil unless limits are those of an operator: see limits_operator.go.
	laterLimits *Limits
	expiry      expiryBound
	loan        uint16 // see loan.go
	loanEnded   bool   // loan is what the queue had borrowed by then
}

// Role is what a session is for.
type Role uint8

// The roles of sessions.
const (
	// Client is the session of an MQTT client.
	Client Role = iota
	// Connector is that of a connector. Its messages never expire: a database needs old ones, too.
	Connector
	// SetAside has the messages that the target of a connector has rejected. Operators know them by their numbers.
	SetAside
	// Leftover keeps messages of Shared Subscriptions that have no other queue, until members have taken them.
	Leftover
	// Loading keeps the messages of a backup while it is loaded.
	Loading
)

// servesConnector reports whether the configuration limits the number of such sessions.
func (r Role) servesConnector() bool { return r == Connector || r == SetAside }

// Shares is a set of Shared Subscriptions.
type Shares interface{ Has(share string) bool }

// Handle is a queue with what the Store must know of its session. It is valid for one call.
type Handle struct {
	*Queue
	// Row is the session. The Store touches it, and names it in what it reports.
	Row statefile.Object
	// Shares are those that the session is a member of.
	Shares Shares
	// Dropped counts the messages that the session has lost.
	Dropped uint64
	// DetachedAt is the time at which its last connection ended.
	DetachedAt uint64
	Role       Role
	// Attached: the session has a living connection. HasBid: another connection was told SentHi, so that must not change.
	Durable, Attached, HasBid bool
	// HoldsTail: older messages have yet to come from a history. So new ones go into the tail, and stay there.
	HoldsTail bool
	// HasLight: the log format has light entries. See light.go.
	HasLight bool
	// DefaultIsAuto is shard.Limits.AutoPolicy.
	DefaultIsAuto bool
	// IsOffline: it belongs to a bridge that finishes only its stale entries, and leaves the others open.
	IsOffline bool
}

// client returns the Client Identifier, which orders queues alike on all replicas.
func (h Handle) client() string {
	_, name, _ := h.Row.Key()
	return name
}

// HasLeft reports whether an entry came through a Shared Subscription that the session no longer has.
func (h Handle) HasLeft(from *queue.Origin) bool {
	return from.IsShared() && !h.Shares.Has(from.ShareName())
}

// Len returns the number of messages in the head and the tail.
func (q *Queue) Len() int { return q.head.Len() + q.tail().len() }

// Bytes returns the size of the messages in the head and the tail.
func (q *Queue) Bytes() int { return q.head.Bytes() + q.tail().size() }

// Sent returns how many entries may have been sent.
func (q *Queue) Sent() int {
	sent, _ := q.head.Sent()
	return sent
}

// Unsent returns how many entries of the head were never sent.
func (q *Queue) Unsent() int { return q.head.Len() - q.Sent() }

// UnsentValues returns how many unsent entries have the flag queue.Value, and their size.
func (q *Queue) UnsentValues() (entries, bytes int) { return q.head.UnsentValues() }

// Heavy returns how many extra entries the queue is charged for: see queue.Ref.Heavy.
func (q *Queue) Heavy() int { return q.head.Heavy() }

// Payer returns the ID of the user that the session is charged to.
func (q *Queue) Payer() uint32 { return q.payer }

// Window returns how many unacknowledged messages the connected client takes.
func (q *Queue) Window() int { return int(q.window) }

// MemberWindow is Window for messages of Shared Subscriptions. It is smaller if the client is slow.
func (q *Queue) MemberWindow() int { return q.withinShareWindow(q.Window()) }

// HasShareWindow reports whether the connected client is slow, or has yet to show that it is fast.
func (q *Queue) HasShareWindow() bool { return q.shareWindow != 0 }

func (q *Queue) withinShareWindow(entries int) int {
	if !q.HasShareWindow() {
		return entries
	}
	return min(entries, int(q.shareWindow))
}

// First returns the lowest number of an entry, 0 if the head is empty.
func (q *Queue) First() uint64 { return q.head.First() }

// HasPassed reports whether the client has got beyond the entry seq, although it may have left some entries open.
func (q *Queue) HasPassed(seq uint64) bool {
	return q.head.First() > seq || q.head.Len() > 0 && q.head.SentHi >= seq+uint64(q.Sent())
}

// NextSeq returns the number that the next entry of the head will get.
func (q *Queue) NextSeq() uint64 { return q.head.NextSeq }

// EndSeq returns about which number the next new message will get.
func (q *Queue) EndSeq() uint64 { return q.head.NextSeq + uint64(q.tail().len()) }

// SentHi returns the highest number that may have been sent.
func (q *Queue) SentHi() uint64 { return q.head.SentHi }

// OpenSentHi returns what SentHi was before the present connection.
func (q *Queue) OpenSentHi() uint64 { return q.head.OpenSentHi }

// Find returns the entry seq, or nil. It is read only.
func (q *Queue) Find(seq uint64) *queue.Ref { return q.head.Find(seq) }

// FindSent is Find for entries that may have been sent.
func (q *Queue) FindSent(seq uint64) *queue.Ref {
	if seq > q.head.SentHi {
		return nil
	}
	return q.head.Find(seq)
}

// Next returns the first entry from seq on; r is nil if there is none, and read only. If shared is set, it returns only
// entries of Shared Subscriptions.
func (q *Queue) Next(seq uint64, shared bool) (at uint64, r *queue.Ref) {
	return q.head.Next(seq, shared)
}

// MayHaveQoS0 reports whether messages with QoS 0 may wait in the queue.
func (q *Queue) MayHaveQoS0() bool { return q.head.HasVolatile() || q.tail().mayHaveQoS0() }

// OldestMs returns for how long the first message has waited at the time now, 0 if there is none.
func (q *Queue) OldestMs(now uint64) uint64 {
	if first := q.head.Find(q.head.First()); first != nil {
		return first.Age(now)
	}
	if t := q.tail(); t.len() > 0 {
		return now - min(now, t.spool.Front().MinAt)
	}
	return 0
}

// tail returns nil if q has none. A tail may be empty.
func (q *Queue) tail() *tail {
	if q.more == nil {
		return nil
	}
	return q.more.tail
}

// own returns the limits of the session, which are 0 where it has none.
func (q *Queue) own() *Limits {
	if q.more == nil {
		return &noLimits
	}
	return q.more.limits
}

// set replaces the limits and the tail.
func (q *Queue) set(limits *Limits, t *tail) {
	var x more
	if q.more != nil {
		x = *q.more
	}
	x.limits, x.tail, x.expiry = limits, t, expiryBound{}
	if q.more = nil; limits != &noLimits || t != nil || x.denial != nil || x.laterLimits != nil {
		q.more = new(x)
	}
}

// ensureMore must be followed by set.
func (q *Queue) ensureMore() *more {
	if q.more == nil {
		q.more = &more{limits: &noLimits}
	}
	return q.more
}
