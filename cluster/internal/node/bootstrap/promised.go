package bootstrap

import (
	"context"
	"fmt"
	"strings"
)

// promisedRound is the round of a promised disk. The disk is born if all members are
// promised or one is born. It becomes void if the set is impossible. Otherwise it waits.
func (b *Birth) promisedRound(ctx context.Context, s snapshot) error {
	set := s.promise.members
	found := askMembers(ctx, b.c.Peers, b.c.Self, set, true)
	nonce := b.c.Nonce
	var missing, impossible, unequal, otherReplicas []string
	for _, m := range found {
		switch m.relation {
		case bornWith:
			return b.recordBirth(s, m.reply.ClusterId, int(m.reply.Shards))
		case promisedTo:
			if m.name == set[0] {
				nonce = m.reply.Nonce
			}
			if int(m.reply.Shards) != b.c.Shards {
				unequal = append(unequal, fmt.Sprintf("%s has %d", m.name, m.reply.Shards))
			}
			if int(m.reply.Replicas) != b.c.Replicas {
				otherReplicas = append(otherReplicas, m.name)
			}
		case replaced, bornElsewhere, promisedLower, voided:
			impossible = append(impossible, m.name)
		default:
			missing = append(missing, m.why)
		}
	}
	switch {
	case len(impossible) > 0:
		b.c.Log.Warn("the nodes that agreed to create a cluster cannot do so", "members", set, "because of", impossible)
		_, err := b.changePromise(s, promise{members: set, void: true})
		return err
	case len(unequal) > 0:
		b.logProblem("this node has %d shards, but %s: they must be equal", b.c.Shards, strings.Join(unequal, ", "))
		return nil
	case len(otherReplicas) > 0:
		b.logProblem("the key replicas has another value on %s than on this node: they must be equal", strings.Join(otherReplicas, ", "))
		return nil
	case len(missing) > 0:
		b.logWaiting("the nodes that agreed to create the cluster: %s", strings.Join(missing, "; "))
		return nil
	}
	return b.recordBirth(s, clusterID(set, nonce), b.c.Shards)
}

// voidRound is the round of a void disk. The disk is born after all if a member is born
// with the set. It becomes free if no member is born with the set or can be any more.
// Otherwise it waits.
func (b *Birth) voidRound(ctx context.Context, s snapshot) error {
	var missing []string
	found := askMembers(ctx, b.c.Peers, b.c.Self, s.promise.members, false)
	for _, m := range found {
		switch m.relation {
		case bornWith:
			return b.recordBirth(s, m.reply.ClusterId, int(m.reply.Shards))
		case unreachable:
			missing = append(missing, m.why)
		case promisedTo:
			missing = append(missing, m.name+": has not cancelled it yet")
		}
	}
	if len(missing) > 0 {
		b.logWaiting("the nodes of a cancelled agreement to create a cluster: %s", strings.Join(missing, "; "))
		return nil
	}
	_, err := b.changePromise(s, promise{})
	return err
}
