package backlog

import (
	"iter"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// A queue that has grown without auto may have more than auto would have let it take. Its publishers would stop at once, so it
// inherits drop-oldest. A node may ask for the same if nobody can empty a full queue. That lasts until the queue is empty, or
// somebody chooses a policy.

// quotaRoundsMs is how long the leaders of all shards may need to agree on the quotas for queues that no longer evict.
const quotaRoundsMs = 10_000

// BeginAuto must follow when auto has become the default. all has every queue, in any order.
func (st *Store) BeginAuto(all iter.Seq[Handle]) {
	r := st.room.limits
	isDiskTight := st.room.used > 0 && quota.Free(r.GetFull(), st.room.used) < r.GetCapacity()/2
	if isDiskTight || st.quotas.Total().Entries() > st.queueBudget()/2 {
		st.InheritWhereFull(all)
	}
}

// InheritWhereFull must follow when queues that have grown without auto get it.
func (st *Store) InheritWhereFull(all iter.Seq[Handle]) {
	st.file.Changed()
	st.autoSince = st.now.Clock
	st.markFull(all)
}

// FollowQuotas must follow each Room. Only the quotas that come after InheritWhereFull tell which queues are full on disk.
func (st *Store) FollowQuotas(all iter.Seq[Handle]) {
	if st.autoSince != 0 && st.now.Clock < st.autoSince+quotaRoundsMs {
		st.markFull(all)
	}
}

func (st *Store) markFull(all iter.Seq[Handle]) {
	for h := range all {
		// Queues that evict hover just below the limit for all queues.
		if h.hasDefaultPolicy() && (h.Role == Client || h.Role == Connector) && st.shortage(h, h.weight()/16) != "" {
			st.setInherited(h, true)
		}
	}
}

// EndInherited gives a queue the default policy, if it is empty.
func (st *Store) EndInherited(h Handle) {
	if h.IsInherited() && h.Len() == 0 {
		st.setInherited(h, false)
	}
}

// keepInherited returns the limits that a queue takes from a connection that brings l.
func (st *Store) keepInherited(h Handle, l *Limits) *Limits {
	if !st.rules.InheritsUntilEmpty || !h.IsInherited() || h.Len() == 0 || l.policy != shoalpb.QueuePolicy_QUEUE_POLICY_DEFAULT {
		return l
	}
	kept := *l
	kept.policy = shoalpb.QueuePolicy_QUEUE_POLICY_INHERITED
	return st.intern(kept.Row())
}

// Disinherit gives auto to a queue with an inherited policy, if c asks for nothing else. It is for a client that is connected.
func (st *Store) Disinherit(h Handle, c *shoalpb.SetQueueLimits) (isDone bool) {
	if !st.rules.InheritsUntilEmpty || !h.IsInherited() || c.GetPolicy() != shoalpb.QueuePolicy_QUEUE_POLICY_AUTO || c.Messages != nil || c.Bytes != nil {
		return false
	}
	st.setPolicy(h, shoalpb.QueuePolicy_QUEUE_POLICY_AUTO)
	return true
}
