package room

import shoalpb "github.com/shoalmq/shoal/proto"

// noQuota is more than any queue has.
const noQuota = 1<<53 - 1

// QuotaOf returns the bytes at which the queue of a client takes no more, unless it evicts its oldest messages.
func QuotaOf(quotas *shoalpb.Room, client string) uint64 {
	bytes := uint64(noQuota)
	if quotas.OtherQueues != nil {
		bytes = *quotas.OtherQueues
	}
	for _, q := range quotas.Queues {
		if q.Client == client {
			bytes = q.Bytes
		}
	}
	return bytes
}
