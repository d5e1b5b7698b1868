package session

import (
	shoalpb "github.com/shoalmq/shoal/proto"
)

// QueueFacts is what a shard tells a connection whose client may not receive the first entry of its queue.
type QueueFacts struct {
	Subscriptions []*shoalpb.Subscription
	// Topics is nil if they were not asked for, or if the shard's leader is too old to tell.
	Topics *shoalpb.QueueTopics
	// CanPassOn reports whether some member has not yet refused a delivery with this Share. It takes
	// no lock.
	CanPassOn func(share string) bool
}
