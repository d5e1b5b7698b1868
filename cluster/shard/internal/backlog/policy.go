package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/loss"
	"github.com/shoalmq/shoal/cluster/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is the only one that knows the values of shoalpb.QueuePolicy. A full queue drops the new message, unless one
// of these methods says otherwise.

// DropsOldest reports whether a full queue makes room by dropping its oldest unsent messages. Only such a queue pays debts.
func (q *Queue) DropsOldest() bool {
	return q.own().policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT || q.own().policy >= shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST
}

// Blocks reports whether publishers wait for a full queue. The leader tells all nodes to hold back their next messages, so
// the queue accepts those that were in transit, beyond its own limits.
func (q *Queue) Blocks() bool { return q.own().policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK }

// Policy returns that of the queue, for RaisePolicy.
func (q *Queue) Policy() shoalpb.QueuePolicy { return q.own().policy }

// RaisePolicy gives a queue the policy of one whose message it takes, if that promises more. The values ascend in this order.
func (st *Store) RaisePolicy(h Handle, policy shoalpb.QueuePolicy) {
	if l := *h.own(); policy > l.policy {
		l.policy = policy
		st.SetLimits(h, l.Row())
	}
}

// mayExceedMemory reports whether q accepts a message for which the limit for all queues has no room. A queue that blocks takes
// those that were in transit.
func (st *Store) mayExceedMemory(q *Queue) bool {
	budget := st.queueBudget()
	return st.rules.BlockTakesInTransit && q.Blocks() && quota.Free(st.quotas.Total().Entries(), budget) < budget/8+inTransitEntries
}

// refusal returns what becomes of a new message for which a queue has no room. If one that blocks cannot take it, its publisher
// must at least not believe that it has arrived.
func (st *Store) refusal(q *Queue) (Placement, loss.Reason) {
	if q.own().policy == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT || q.Blocks() && st.rules.BlockTakesInTransit {
		return Rejected, loss.Rejected
	}
	return Dropped, loss.QueueFull
}

// SetAsideLimits returns the limits of a session with the role SetAside. With this policy it never pays for others.
func SetAsideLimits() *shoalpb.QueueLimits {
	return &shoalpb.QueueLimits{Messages: MaxLimit, Bytes: MaxLimit, Policy: shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW}
}

// IsBlocking reports whether publishers have to wait for a queue now. They also wait shortly before a limit for all queues
// is reached, because only so many messages may exceed it.
func (st *Store) IsBlocking(h Handle) bool {
	if !h.Blocks() || h.Len() == h.lightLen() {
		return false
	}
	switch l := st.withLoan(h, st.Limits(h)); {
	case h.Len() >= l.Messages || h.Bytes() >= l.Bytes:
		return true
	case h.tail() != nil:
		return h.reserveLeft() <= 0 && st.diskRoom(h) <= st.blockingMargin() ||
			st.limits.QueuedCountsTails && st.memoryRoom(h) < (h.Len()-h.lightLen())/4
	}
	return st.memoryRoom(h) < (h.head.Len()-h.lightLen())/4 || st.headLacksDisk(h, st.blockingMargin())
}

// blockingMargin returns how many bytes before its limit on disk a queue blocks.
func (st *Store) blockingMargin() uint64 {
	if st.HasQuotas() { // it must be less than what a queue that has stopped leaves to the others
		return min(st.tails.budget/128, inTransitBytes)
	}
	return min(st.tails.budget/16, inTransitBytes)
}
