package backlog

import (
	"cmp"
	"unique"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// ShardLimits are the fields of shard.Limits that concern queues.
type ShardLimits struct {
	QueueMessages, QueueBytes, Subscriptions, Queued uint64
	HeadMessages, HeadBytes                          uint64
	BlockBytes, PartBytes, OpenBytes, Tails          uint64
	QueuedCountsTails                                bool
}

// Limits limit one session. Sessions with equal limits share one value.
type Limits struct {
	// Messages and Bytes limit its queue.
	Messages, Bytes int
	Subscriptions   int
	// reserved is the guaranteed room of the queue, if it is larger than the common one.
	reserved int
	policy   shoalpb.QueuePolicy
	// configured is zero unless stored limits apply: see limits_stored.go.
	configured unique.Handle[configured]
}

// noLimits are those of a session that has none of its own.
var noLimits Limits

// Constants that are the same in every build. A build that changes one must do so only from a new format of entries on.
const (
	// MaxLimit is the highest limit of a queue without a tail; it fits a 32-bit int.
	MaxLimit = 1<<31 - 1

	// PageEntries limits the entries that one Cut removes: a few milliseconds of apply.
	PageEntries = 100_000

	// windowMessages and windowBytes limit how much of a queue a large window may take, however long
	// the queue is.
	windowMessages = 1 << 16
	windowBytes    = 128 << 20

	// The guaranteed rooms of all queues add up to ShardLimits.Queued / guaranteedDivisor, or to at most
	// MinGuaranteedTotal entries if that is more. Each queue gets between minGuaranteedRoom and
	// MaxGuaranteedRoom entries.
	guaranteedDivisor  = 6
	MinGuaranteedTotal = 4096
	minGuaranteedRoom  = 4
	MaxGuaranteedRoom  = 100

	// A head may take this part of what is free of the limit for all queues, but at least MinHead entries. That of a
	// connected client is longer, so that a burst does not go through files.
	headDivisor         = 32
	attachedHeadDivisor = 8
	MinHead             = 128
	maxHeadBytes        = 32 << 20
	// maxRefill is the most unsent entries that refills keep in a head. With many more, most of them would be written
	// to the state file on their way through.
	maxRefill = 8192

	// A block is compressed and read as a whole. A part is a file, and a row in memory.
	defaultBlockBytes = 256 << 10
	DefaultPartBytes  = 4 << 20
	MinPartBytes      = 16 << 10
	// minParts is how many sealed parts a shard may have, however little memory there is.
	minParts = 1 << 15
	// recordOverhead is about what a record takes besides the contents of its message.
	recordOverhead = 24

	// BodyRowBytes is about what a message takes of the state file besides its contents, and EntryRowBytes each entry.
	BodyRowBytes  = 48
	EntryRowBytes = 8

	// Every log entry looks at every tail, and all tails share ShardLimits.OpenBytes. The last quarter of them is for queues
	// of longQueue messages.
	minTails  = 128
	maxTails  = 512
	longQueue = 1024
	// A message starts tails only as long as the copies of burstMessages like it fit into ShardLimits.OpenBytes, or are fewer than
	// MinSpilledCopies.
	burstMessages    = 256
	MinSpilledCopies = 8
	// inTransitBytes is what publishers may send until they learn that a queue blocks them, and inTransitEntries likewise.
	inTransitBytes   = 16 << 20
	inTransitEntries = 1 << 16
	// The set-aside messages of a connector are sure of this part of the disk: about half the share of a large user.
	setAsideDivisor = 16
	// MaxReservedBytes bounds the reserved messages that may exceed the disk budget, or large ones would fill any disk. It is
	// what a queue holds without a tail.
	MaxReservedBytes = MaxLimit

	// SessionsPerDebtEntry limits the cost of PayDebt: it scans at most this many sessions for each
	// entry of debt.
	SessionsPerDebtEntry = 8

	// readerMessages is how many unsent entries the readers of histories keep in a queue, so that one page is read while
	// another is sent.
	readerMessages = 2048
	readerBytes    = 1 << 20

	// maxInternedLimits is how many different Limits are kept for sessions to share. They come from the configuration
	// of nodes and from the limits of groups, which hardly differ.
	maxInternedLimits = 64
)

// SetShardLimits puts limits in force. Messages stay, even if they exceed them.
func (st *Store) SetShardLimits(l ShardLimits) {
	st.limits = l
	st.updateTailSizes()
}

// SetLimits gives a session its own limits. nil means those of the shard.
func (st *Store) SetLimits(h Handle, l *shoalpb.QueueLimits) {
	st.touch(h)
	h.set(st.intern(l), h.tail())
}

// SetReserved changes only the guaranteed room of a queue.
func (st *Store) SetReserved(h Handle, messages uint64) {
	l := *h.own()
	l.reserved = int(min(messages, MaxLimit))
	st.SetLimits(h, l.Row())
}

// intern returns the limits that a session asks for, shared with other sessions if possible.
func (st *Store) intern(l *shoalpb.QueueLimits) *Limits {
	want := st.limitsOf(l)
	if want == noLimits {
		return &noLimits
	}
	known := st.interned[want]
	if known == nil {
		if known = new(want); len(st.interned) < maxInternedLimits {
			st.interned[want] = known
		}
	}
	return known
}

func (st *Store) limitsOf(l *shoalpb.QueueLimits) Limits {
	return Limits{
		Messages: st.capLimit(l.GetMessages()), Bytes: st.capLimit(l.GetBytes()), policy: l.GetPolicy(),
		Subscriptions: int(min(l.GetSubscriptions(), MaxLimit)), reserved: int(min(l.GetReserved(), MaxLimit)),
		configured: configuredOf(l.GetConfigured()),
	}
}

// HasLimits reports whether SetLimits would change nothing.
func (st *Store) HasLimits(h Handle, l *shoalpb.QueueLimits) bool {
	if h.more == nil {
		return st.limitsOf(l) == noLimits
	}
	return st.limitsOf(l) == *h.more.limits && h.more.laterLimits == nil
}

// Row returns l as it is stored and shown, nil if it is zero.
func (l Limits) Row() *shoalpb.QueueLimits {
	if l == noLimits {
		return nil
	}
	return &shoalpb.QueueLimits{
		Messages: uint64(l.Messages), Bytes: uint64(l.Bytes), Policy: l.policy, Subscriptions: uint64(l.Subscriptions), Reserved: uint64(l.reserved),
		Configured: l.configuredRow(),
	}
}

// OwnLimits returns the limits that the session has asked for, nil for none.
func (q *Queue) OwnLimits() *shoalpb.QueueLimits { return q.own().Row() }

// capLimit returns a limit of a queue, or the highest one that the format has.
func (st *Store) capLimit(limit uint64) int {
	if st.rules.LargeLimits {
		return int(min(limit, shoalpb.NoLimit))
	}
	return int(min(limit, MaxLimit))
}

// Limits returns the limits in force for a session, raised by its light entries, which take none of its room.
func (st *Store) Limits(h Handle) Limits {
	l := st.cappedLimits(h)
	entries, bytes := h.light()
	l.Messages, l.Bytes = l.Messages+min(entries, shoalpb.NoLimit-l.Messages), l.Bytes+min(bytes, shoalpb.NoLimit-l.Bytes)
	return l
}

// cappedLimits is configuredLimits, but only a queue with a tail may exceed MaxLimit.
func (st *Store) cappedLimits(h Handle) Limits {
	l := st.configuredLimits(h)
	if h.tail() == nil {
		l.Messages, l.Bytes = min(l.Messages, MaxLimit), min(l.Bytes, MaxLimit)
	}
	return l
}

// ShownLimits returns the limits that a queue would reach, and whether it would have a tail by then.
func (st *Store) ShownLimits(h Handle) (l Limits, spills bool) {
	if h.tail() != nil || st.mayStartTail(h) {
		return st.configuredLimits(h), true
	}
	return st.cappedLimits(h), false
}

// configuredLimits returns the session's own limits, and the shard's where it has none.
func (st *Store) configuredLimits(h Handle) Limits {
	l := *h.own()
	if h.Role.servesConnector() {
		l.Messages, l.Bytes = uncapped(l.Messages), uncapped(l.Bytes)
	}
	if h.IsAuto() { // only a limit that an operator has set may drop its messages
		l.Messages, l.Bytes, l.policy = cmp.Or(l.Messages, shoalpb.NoLimit), cmp.Or(l.Bytes, shoalpb.NoLimit), h.policy()
	}
	l.Messages = cmp.Or(l.Messages, st.capLimit(st.limits.QueueMessages))
	l.Bytes = cmp.Or(l.Bytes, st.capLimit(st.limits.QueueBytes))
	l.Subscriptions = int(min(uint64(cmp.Or(l.Subscriptions, MaxLimit)), st.limits.Subscriptions))
	return l
}

// uncapped reads a limit of format 13, which has stored MaxLimit for "none". Only a queue with a tail gets beyond that.
func uncapped(limit int) int {
	if limit == MaxLimit {
		return shoalpb.NoLimit
	}
	return limit
}

// limitReached returns the limit that leaves a queue no room for a message of size bytes.
func (st *Store) limitReached(h Handle, size int) shoalpb.Limit {
	if h.Blocks() { // it may exceed its own limits
		return st.sharedLimit(h)
	}
	return st.ownLimitReached(h, size)
}

// ownLimitReached is limitReached for a message that must keep to the session's own limits under any policy.
func (st *Store) ownLimitReached(h Handle, size int) shoalpb.Limit {
	switch l := st.Limits(h); {
	case h.Len() >= l.Messages:
		return shoalpb.LimitMessages
	case h.Bytes()+size > l.Bytes:
		return shoalpb.LimitBytes
	}
	return st.sharedLimit(h)
}

// sharedLimit returns the limit that a queue shares with others.
func (st *Store) sharedLimit(h Handle) shoalpb.Limit {
	if h.tail() != nil && (!st.limits.QueuedCountsTails || st.diskRoom(h) == 0) || st.headLacksDisk(h, 0) {
		return st.diskLimit(h)
	}
	return shoalpb.LimitTotal
}

// diskLimit returns the limit that leaves a queue no room on disk.
func (st *Store) diskLimit(h Handle) shoalpb.Limit {
	if st.HasQuotas() && h.tail() != nil && st.tails.parts >= st.tails.sizes.MaxParts() {
		return shoalpb.LimitFiles
	}
	return shoalpb.LimitDisk
}

// IsBackedUp reports whether a queue has messages that cannot be sent yet, or no room for one more like them.
func (st *Store) IsBackedUp(h Handle) bool {
	n := h.Len()
	return n > 0 && (h.Unsent() > 0 || st.ownLimitReached(h, h.Bytes()/n) != shoalpb.LimitTotal || h.tail() != nil)
}
