package backlog

import (
	"math"

	"github.com/shoalmq/shoal/cluster/internal/state/loss"
	"github.com/shoalmq/shoal/cluster/internal/state/shard/queue"
)

// This file lets expired messages make room. A new message does that in its own queue. For publishers that wait, and for the
// limit for all queues, the leader proposes it.

// expiryBound saves searches: no entry that may expire does so before at. It is not replicated, and the zero value knows nothing.
type expiryBound struct {
	at uint64
	// coversSent: it holds for the sent entries too.
	coversSent bool
}

func (q *Queue) noteExpiry(r *queue.Ref) {
	if q.more != nil {
		q.more.expiry.at = min(q.more.expiry.at, r.Body.Until)
	}
}

// mayLoseSent reports whether no connection has the sent entries.
func (h Handle) mayLoseSent() bool { return !h.Attached && !h.HasBid }

// expiring visits the entries that may be removed once they have expired. The client may wait for the PUBREL of a sent one with QoS 2.
func (h Handle) expiring(yield func(uint64, *queue.Ref) bool) {
	if h.Role.servesConnector() || h.Role == Loading {
		return
	}
	from := h.head.SentHi + 1
	if h.mayLoseSent() {
		from = 0
	}
	for seq, r := h.head.Next(from, false); r != nil; seq, r = h.head.Next(seq+1, false) {
		if (seq > h.head.SentHi || r.Flag.QoS() == 1) && !yield(seq, r) {
			return
		}
	}
}

func (h Handle) mayHaveExpired(now uint64) bool {
	return h.more == nil || h.more.expiry.at <= now || h.mayLoseSent() && !h.more.expiry.coversSent
}

// HasExpired reports whether RemoveExpired would find something among the first most entries, at the time now.
func (h Handle) HasExpired(now uint64, most int) bool {
	if !h.mayHaveExpired(now) {
		return false
	}
	for _, r := range h.expiring {
		if most--; r.Body.IsExpired(now) || most == 0 {
			return r.Body.IsExpired(now)
		}
	}
	return false
}

// RemoveExpired removes the expired entries of a head.
func (st *Store) RemoveExpired(h Handle) {
	if !st.rules.ExpiredMakeRoom || st.IsFrozen() || !h.mayHaveExpired(st.now.Clock) {
		return
	}
	had, next := h.head.Len(), uint64(math.MaxUint64)
	for seq, r := range h.expiring {
		switch {
		case !r.Body.IsExpired(st.now.Clock):
			next = min(next, r.Body.Until)
		case h.isSpare(r.Flag):
			st.Withhold(h, seq)
		default:
			st.Lose(h, seq, loss.Expired)
		}
	}
	if h.head.Len() < had {
		st.closeHoles(h)
	}
	if h.more != nil {
		h.more.expiry = expiryBound{next, h.mayLoseSent()}
	}
}

// expireForRoom must precede a new message of size bytes.
func (st *Store) expireForRoom(h Handle, size int) {
	if h.own() != &noLimits && !st.FitsOwnLimits(h, 1, size) {
		st.RemoveExpired(h)
	}
}
