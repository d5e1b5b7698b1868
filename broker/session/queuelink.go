package session

import (
	"context"

	shoalpb "github.com/shoalmq/shoal/proto"
)

// QueueLink is the Link of a durable session whose shard helps with entries that the client may not
// receive. With any other Link, the connection discards them and counts them itself.
type QueueLink interface {
	// CountsDiscards reports whether Denied and TooLarge may be called. Once true, it stays so.
	CountsDiscards() bool
	// Denied and TooLarge are Link.Ack for an entry that is lost, because of the access rules or the
	// client's Maximum Packet Size.
	Denied(seq uint64)
	TooLarge(seq uint64)
	// InspectQueue asks the shard, and blocks. Unless topicsAfter is nil, it also reads a page of
	// topics from behind that entry.
	InspectQueue(ctx context.Context, topicsAfter *uint64) (QueueFacts, error)
}

// QueueFacts is the result of QueueLink.InspectQueue.
type QueueFacts struct {
	Subscriptions []*shoalpb.Subscription
	// Topics is nil if they were not asked for, or if the shard's leader is too old to tell.
	Topics *shoalpb.QueueTopics
	// CanPassOn reports whether some member has not yet refused a delivery with this Share. It takes
	// no lock.
	CanPassOn func(share string) bool
}
