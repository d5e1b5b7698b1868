package shoalpb

import (
	"fmt"
	"hash/fnv"
)

// HashReceiveRules returns RulesStamp.Hash for a list of rules. It is never 0. Shards compare it, so it is part of the log format.
func HashReceiveRules(rules []*ReceiveRule) uint64 {
	hash := fnv.New64a()
	for _, r := range rules {
		fmt.Fprint(hash, r.Allow, r.Filter, "\x00")
	}
	return hash.Sum64() | 1
}

// ReceiveRights is what the present access rules let the client of a queue receive.
type ReceiveRights struct {
	// Rules is nil if they allow everything.
	Rules []*ReceiveRule
	// DeniesSome: a subscription matches a topic that they deny.
	DeniesSome bool
	// AllowsSome: a subscription with QoS 1 or 2 matches a topic that they allow.
	AllowsSome bool
}

// ReceiveRightsFunc finds the ReceiveRights of a client with some subscriptions, if this node can know them.
type ReceiveRightsFunc func(client string, r *Receiver, subs []*Subscription) (_ ReceiveRights, isKnown bool)
