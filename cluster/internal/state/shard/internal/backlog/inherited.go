package backlog

import (
	"iter"

	"github.com/shoalmq/shoal/cluster/internal/state/shard/quota"
)

// When auto becomes a shard's default, a queue may have more than auto would have let it take. Its publishers would stop at once,
// so it keeps drop-oldest until its client connects or empties it. A node may ask for the same if nobody can empty a full queue.

// quotaRoundsMs is how long the leaders of all shards may need to agree on the quotas for queues that no longer evict.
const quotaRoundsMs = 10_000

// BeginAuto must follow when auto has become the default. all has every queue, in any order.
func (st *Store) BeginAuto(all iter.Seq[Handle]) {
	r := st.room.limits
	isDiskTight := st.room.used > 0 && quota.Free(r.GetFull(), st.room.used) < r.GetCapacity()/2
	if isDiskTight || st.quotas.Total().Entries() > st.queueBudget()/2 {
		st.file.Changed()
		st.autoSince = st.now.Clock
		st.inheritWhereFull(all)
	}
}

// FollowQuotas must follow each Room. Only the quotas that come after BeginAuto tell which queues are full on disk.
func (st *Store) FollowQuotas(all iter.Seq[Handle]) {
	if st.autoSince != 0 && st.now.Clock < st.autoSince+quotaRoundsMs {
		st.inheritWhereFull(all)
	}
}

func (st *Store) inheritWhereFull(all iter.Seq[Handle]) {
	for h := range all {
		// Queues that evict hover just below the limit for all queues.
		if h.hasDefaultPolicy() && (h.Role == Client || h.Role == Connector) && st.shortage(h, h.weight()/16) != "" {
			st.setInherited(h, true)
		}
	}
}

// EndInherited gives a queue the default policy, if its client has emptied it.
func (st *Store) EndInherited(h Handle) {
	if h.IsInherited() && h.Len() == 0 {
		st.setInherited(h, false)
	}
}
