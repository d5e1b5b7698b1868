package backlog

import (
	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// This file is the only one that knows the values of shoalpb.QueuePolicy. A full queue drops the new message, unless one
// of these methods says otherwise.

// policy returns the one in force, which is never the default.
func (h Handle) policy() shoalpb.QueuePolicy {
	switch own := h.own().policy; {
	case own != shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT:
		return own
	case h.DefaultIsAuto:
		return shoalpb.QueuePolicy_QUEUE_POLICY_AUTO
	}
	return shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST
}

// IsAuto reports whether the queue's publishers are stopped in a shortage: see shortage.go.
func (h Handle) IsAuto() bool { return h.policy() == shoalpb.QueuePolicy_QUEUE_POLICY_AUTO }

// evicts reports whether the queue drops its oldest unsent messages in a shortage. Only such a queue pays debts.
func (h Handle) evicts() bool {
	return h.policy() == shoalpb.QueuePolicy_QUEUE_POLICY_DROP_OLDEST || h.IsInherited()
}

// DropsOldest reports whether the queue drops its oldest unsent messages at its own limits.
func (h Handle) DropsOldest() bool { return h.evicts() || h.IsAuto() }

// Blocks reports whether the queue's publishers are stopped at its own limits too. It accepts the messages that were in transit.
func (q *Queue) Blocks() bool { return q.own().policy == shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK }

// HoldsPublishers reports whether publishers wait or are refused in a shortage, so that the queue loses nothing.
func (h Handle) HoldsPublishers() bool {
	return h.IsAuto() || h.Blocks() || h.policy() == shoalpb.QueuePolicy_QUEUE_POLICY_REJECT
}

// keepsAll reports whether no shortage makes the queue drop or reject a message.
func (st *Store) keepsAll(h Handle) bool {
	return h.IsAuto() || h.Blocks() && st.rules.RefusesWholeMessages
}

// IsInherited reports whether the queue has drop-oldest in place of auto: see inherited.go.
func (q *Queue) IsInherited() bool {
	return q.own().policy == shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED
}

// Inherit reports whether c asks for that. It then gives it to a queue with auto, also while its client is connected.
func (st *Store) Inherit(h Handle, c *shoalpb.SetQueueLimits) bool {
	if c.GetPolicy() != shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED {
		return false
	}
	if h.IsAuto() {
		st.setInherited(h, true)
	}
	return true
}

func (h Handle) hasDefaultPolicy() bool {
	return h.own().policy == shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
}

func (st *Store) setInherited(h Handle, inherits bool) {
	policy := shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT
	if inherits {
		policy = shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED
	}
	st.setPolicy(h, policy)
}

func (st *Store) setPolicy(h Handle, policy shoalpb.QueuePolicy) {
	l := *h.own()
	l.policy = policy
	st.SetLimits(h, l.Row())
}

// Policy returns that of the queue, for RaisePolicy.
func (q *Queue) Policy() shoalpb.QueuePolicy { return q.own().policy }

// promises ranks the policies by what they promise. Those that are missing promise least.
var promises = map[shoalpb.QueuePolicy]int{
	shoalpb.QueuePolicy_QUEUE_POLICY_DROP_NEW: 1, shoalpb.QueuePolicy_QUEUE_POLICY_REJECT: 2,
	shoalpb.QueuePolicy_QUEUE_POLICY_AUTO: 3, shoalpb.QueuePolicy_QUEUE_POLICY_BLOCK: 4,
}

// RaisePolicy gives a queue the policy of one whose message it takes, if that promises more.
func (st *Store) RaisePolicy(h Handle, policy shoalpb.QueuePolicy) {
	if promises[policy] > promises[h.policy()] {
		st.setPolicy(h, policy)
	}
}

// mayExceedMemory reports whether a queue accepts a message for which the limit for all queues has no room. A queue that blocks
// takes those that were in transit.
func (st *Store) mayExceedMemory(h Handle) bool {
	return st.keepsAll(h) || st.rules.BlockTakesInTransit && h.Blocks() && !st.exceedsMemory(inTransit)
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

// blockingMargin returns how many bytes before its limit on disk a queue stops its publishers.
func (st *Store) blockingMargin() uint64 {
	if st.HasQuotas() { // it must be less than what a queue that has stopped leaves to the others
		return min(st.tails.budget/128, inTransitBytes)
	}
	return min(st.tails.budget/16, inTransitBytes)
}
