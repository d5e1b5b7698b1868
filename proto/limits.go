package shoalpb

import (
	"cmp"
	"math"
)

// NoLimit is the highest value in QueueLimits, which no queue reaches. JSON can hold it. Shards apply it, so it must never change.
const NoLimit = min(1<<53-1, math.MaxInt)

// Limit is one of the limits of a queue, by the name of its configuration key.
type Limit string

// The limits of a session's own queue, and those of all queues.
const (
	LimitMessages Limit = "max-queued-messages"
	LimitBytes    Limit = "max-queued-bytes"
	LimitTotal    Limit = "max-total-queued-messages"
	LimitDisk     Limit = "max-backlog-bytes"
	// LimitTenant is the total for the queues of a tenant.
	LimitTenant Limit = "max-backlog-bytes of the tenant"
	// LimitFiles is the memory for the list of a shard's files: see backlog.SpoolSizes.MaxParts.
	LimitFiles Limit = "memory-limit"
)

// IsOwn reports whether l is a limit of one queue, and not one that queues share.
func (l Limit) IsOwn() bool { return l == LimitMessages || l == LimitBytes }

// WithStored returns the limits of a session with those that the cluster now stores for its user, in place of any former ones.
// Where stored has a value, it overrides the configured one. l, stored and the result may be nil. Shards apply it, so it must
// never change.
func (l *QueueLimits) WithStored(stored *QueueLimits, loginGroup string) *QueueLimits {
	if c := l.GetConfigured(); c != nil {
		l = &QueueLimits{Messages: c.Messages, Bytes: c.Bytes, Policy: c.Policy, Subscriptions: c.Subscriptions, Reserved: c.Reserved}
	}
	if stored == nil && loginGroup == "" {
		return l
	}
	c := &ConfiguredLimits{
		Messages: l.GetMessages(), Bytes: l.GetBytes(), Policy: l.GetPolicy(), Subscriptions: l.GetSubscriptions(), Reserved: l.GetReserved(),
		LoginGroup: loginGroup,
	}
	return &QueueLimits{
		Messages: cmp.Or(stored.GetMessages(), c.Messages), Bytes: cmp.Or(stored.GetBytes(), c.Bytes), Policy: cmp.Or(stored.GetPolicy(), c.Policy),
		Subscriptions: cmp.Or(stored.GetSubscriptions(), c.Subscriptions), Reserved: cmp.Or(stored.GetReserved(), c.Reserved), Configured: c,
	}
}

// KeepsOldest reports whether a full queue with this policy keeps the messages that it has.
func (p QueuePolicy) KeepsOldest() bool {
	return p == QueuePolicy_QUEUE_POLICY_BLOCK || p == QueuePolicy_QUEUE_POLICY_REJECT || p == QueuePolicy_QUEUE_POLICY_DROP_NEW
}

// PushesOut reports whether a new message would push an old one out of a queue of this size, and how many of its messages
// are above the limits then. It takes all messages for equally large, and a limit of 0 for none. l may be nil.
func (l *QueueLimits) PushesOut(messages, bytes uint64) (pushes bool, above uint64) {
	if messages == 0 || l.GetPolicy().KeepsOldest() {
		return false, 0
	}
	fitting := cmp.Or(l.GetMessages(), NoLimit)
	if l.GetBytes() > 0 {
		fitting = min(fitting, l.Bytes/max(bytes/messages, 1))
	}
	return messages >= fitting, messages - min(messages, fitting)
}

// StoredQueueLimits returns the last two fields of a QueueUpdate for the sessions of a payer. loginGroup is the one that
// a session has so far. The limits are read only.
type StoredQueueLimits func(payer uint64, loginGroup string) (stored *QueueLimits, newLoginGroup string)
