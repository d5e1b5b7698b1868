package capacity

import (
	"hash/fnv"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// What is lent to a queue that never evicts cannot be taken back. So such queues stop while others still find space: an owner may
// have ownerFactor times what is free, as of every other limit. One queue may have queueFactor times what its owner may still
// take, so that it does not stop the owner's other queues. Alone, an owner gets four fifths, and a queue three quarters.
const (
	ownerFactor = 4
	queueFactor = 3
	// noQuota is more than any queue has.
	noQuota = 1<<53 - 1
)

// queueQuota returns what each queue of an owner may have now, if all of them have owned.
func queueQuota(free, owned uint64) uint64 {
	return queueFactor * less(ownerFactor*min(free, noQuota), owned)
}

// Growth returns how much a queue that never evicts may still take of what is free. It has own, and all of its owner have owned.
func Growth(free, owned, own uint64) uint64 {
	// What it takes counts three times: it is no longer free, and its owner and itself have it.
	return less(queueQuota(free, owned), own) / (1 + queueFactor*(1+ownerFactor))
}

// QuotaOf returns the bytes at which the queue of a client takes no more, unless it evicts its oldest messages. The quota of its
// owner counts only if byOwner is set.
func QuotaOf(quotas *shoalpb.Room, client string, owner uint64, byOwner bool) uint64 {
	bytes := uint64(noQuota)
	if quotas.OtherQueues != nil {
		bytes = *quotas.OtherQueues
	}
	for _, o := range quotas.Owners {
		if byOwner && o.Owner == owner {
			bytes = min(bytes, o.Bytes)
		}
	}
	for _, q := range quotas.Queues {
		if q.Client == client {
			bytes = q.Bytes
		}
	}
	return bytes
}

// OwnerOf returns the owner for a connector or a history, which has a share of its own. name is that of its session.
func OwnerOf(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}
